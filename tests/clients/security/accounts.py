"""Creates users with their credentials, topics, ACLs and quotas, as a super user and through Kafka's protocol."""

import secrets

from kafka import KafkaAdminClient
from kafka.admin import (
    ACL,
    ACLOperation,
    ACLPermissionType,
    NewTopic,
    ResourcePattern,
    ResourceType,
    ScramMechanism,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)
from kafka.errors import NoError
from kafka.protocol.admin import AlterClientQuotasRequest

from broker import LISTENERS

# The stored keys that each mechanism uses. PLAIN can use either.
SCRAM_KEYS = {
    "PLAIN": ScramMechanism.SCRAM_SHA_256,
    "SCRAM-SHA-256": ScramMechanism.SCRAM_SHA_256,
    "SCRAM-SHA-512": ScramMechanism.SCRAM_SHA_512,
}


def connect_as_super_user(broker):
    return KafkaAdminClient(
        bootstrap_servers=broker.address("MTLS"),
        security_protocol="SSL",
        ssl_cafile=broker.ca_file,
        ssl_certfile=broker.write(broker.authority.issue("admin")),
    )


class Account:
    """A user with a topic and a group of the same name. Only this user may use them."""

    def __init__(self, broker, admin, mechanism):
        self.broker, self.admin, self.mechanism = broker, admin, mechanism
        self.name = f"user-{secrets.token_hex(4)}"
        self.principal_name = f"CN={self.name}" if mechanism == "mTLS" else self.name
        admin.create_topics([NewTopic(name=self.name, num_partitions=1, replication_factor=1)])
        acls = [self.acl("TOPIC", "WRITE"), self.acl("TOPIC", "READ"), self.acl("GROUP", "READ")]
        assert admin.create_acls(acls)["failed"] == []
        if mechanism == "mTLS":
            self.credential = {"keystore": broker.write(broker.authority.issue(self.name))}
        elif mechanism == "OAUTHBEARER":
            self.credential = {"token": broker.signing_key.token(self.name)}
        else:
            self.change_password()

    def login(self, listener=None, **other_credential):
        """The fields of a driver's command `open`."""
        listener = listener or ("MTLS" if self.mechanism == "mTLS" else "SASL")
        login = {
            "address": self.broker.address(listener),
            "protocol": LISTENERS[listener],
            "ca": self.broker.ca_file,
            "mechanism": None if self.mechanism == "mTLS" else self.mechanism,
            "topic": self.name,
        }
        return {name: value for name, value in (login | self.credential | other_credential).items() if value}

    def acl(self, resource_type, operation):
        resource = ResourcePattern(ResourceType[resource_type], self.name)
        return ACL(f"User:{self.principal_name}", "*", ACLOperation[operation], ACLPermissionType.ALLOW, resource)

    def revoke(self, resource_type, operation):
        [(_, deleted, error)] = self.admin.delete_acls([self.acl(resource_type, operation)])
        assert (len(deleted), error) == (1, NoError)

    def change_password(self):
        self.credential = {"user": self.name, "password": secrets.token_hex(12)}
        change = UserScramCredentialUpsertion(self.name, SCRAM_KEYS[self.mechanism], self.credential["password"])
        assert self.admin.alter_user_scram_credentials([change]) == {self.name: None}

    def delete_password(self):
        change = UserScramCredentialDeletion(self.name, SCRAM_KEYS[self.mechanism])
        assert self.admin.alter_user_scram_credentials([change]) == {self.name: None}

    def set_quota(self, key, value):
        entry = ([("user", self.principal_name)], [(key, float(value), False)])
        request = AlterClientQuotasRequest(entries=[entry], validate_only=False)
        # The admin client has no method for quotas.
        connections = self.admin._manager
        [result] = connections.run(connections.send, request).entries
        assert result.error_code == 0, result.error_message
