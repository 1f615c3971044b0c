// One of the two brokers: its connections, and what was learned from its responses.

package main

import (
	"fmt"
	"net"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type broker struct {
	name            string
	plaintext, sasl string                 // addresses
	prefix          string                 // of every name that the cases create
	versions        map[int16]versionRange // as advertised, by API key
	topicIDs        map[string][16]byte
	variables       map[string]string
	connections     map[string]connection // those that stay open, by name
}

func newBroker(name, addresses, prefix string) (*broker, error) {
	b := &broker{
		name: name, prefix: prefix, versions: map[int16]versionRange{}, topicIDs: map[string][16]byte{},
		variables: map[string]string{}, connections: map[string]connection{},
	}
	b.plaintext, b.sasl, _ = strings.Cut(addresses, ",")
	response, err := b.send(route{}, kmsg.NewPtrApiVersionsRequest())
	if err != nil {
		return nil, fmt.Errorf("%s at %s: %w", name, b.plaintext, err)
	}
	for _, api := range response.(*kmsg.ApiVersionsResponse).ApiKeys {
		b.versions[api.ApiKey] = versionRange{api.MinVersion, api.MaxVersion}
	}
	return b, nil
}

func (b *broker) send(via route, request kmsg.Request) (kmsg.Response, error) {
	c, isOpen := b.connections[via.connection]
	if !isOpen {
		var err error
		if c, err = b.connect(via); err != nil {
			return nil, err
		}
	}
	if via.connection == "" {
		defer c.Close()
	} else {
		b.connections[via.connection] = c
	}
	return c.exchange(request)
}

func (b *broker) connect(via route) (connection, error) {
	address := b.plaintext
	if via.sasl {
		address = b.sasl
	}
	socket, err := net.DialTimeout("tcp", address, patience)
	c := connection{socket}
	if err != nil || via.user == "" {
		return c, err
	}
	if err := c.logIn(via.user); err != nil {
		c.Close()
		// Not wrapped: a login that fails must not be taken for the answer to the request.
		return c, fmt.Errorf("%s can't log in: %v", via.user, err)
	}
	return c, nil
}

func (b *broker) disconnect() {
	for _, c := range b.connections {
		c.Close()
	}
	clear(b.connections)
}

// learn remembers the topic ids in a response, and the values that a case saves.
func (b *broker) learn(response kmsg.Response, saves map[string]string) error {
	if created, ok := response.(*kmsg.CreateTopicsResponse); ok {
		for _, topic := range created.Topics {
			if topic.TopicID != [16]byte{} {
				b.topicIDs[topic.Topic] = topic.TopicID
			}
		}
	}
	for name, path := range saves {
		value := reflect.ValueOf(response).Elem()
		for step := range strings.SplitSeq(path, ".") {
			if value.Kind() == reflect.Slice && value.Len() > 0 {
				value = value.Index(0)
			}
			if value.Kind() != reflect.Struct {
				return fmt.Errorf("the response has no %s: %v", path, b.flatten(response))
			}
			value = reflect.Indirect(value.FieldByName(step))
		}
		// An error has null in place of a value. The variable then stays as it is.
		if value.IsValid() {
			b.variables[name] = fmt.Sprint(value.Interface())
		}
	}
	return nil
}
