"""Gives each library a broker of its own, so that libraries can be tested at the same time."""

import pytest

from accounts import Account, connect_as_super_user
from broker import Broker
from drivers import LIBRARIES, Driver


@pytest.fixture(scope="session", params=LIBRARIES)
def library(request):
    """Its name is in the name of each test, so `-k franz-go` chooses one."""
    return request.param


@pytest.fixture(scope="session")
def driver(library, tmp_path_factory):
    driver = Driver(library, tmp_path_factory.mktemp("driver"))
    yield driver
    driver.stop()


@pytest.fixture(scope="session")
def running_broker(library, tmp_path_factory):
    broker = Broker(tmp_path_factory.mktemp(library))
    try:
        broker.start()
        yield broker
    finally:
        broker.stop()


@pytest.fixture
def broker(running_broker):
    """A test that fails shows what the broker has logged during it."""
    start = running_broker.log_size()
    yield running_broker
    print(running_broker.log_after(start))


@pytest.fixture(scope="session")
def admin(running_broker):
    admin = connect_as_super_user(running_broker)
    yield admin
    admin.close()


@pytest.fixture
def new_account(broker, admin):
    return lambda mechanism: Account(broker, admin, mechanism)
