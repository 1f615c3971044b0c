// Builds a request from the JSON of a case.

package main

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var variable = regexp.MustCompile(`\$\w+`)

// unknownTopicID is a valid UUID that no topic has.
var unknownTopicID = [16]byte{1, 2, 3, 4, 5, 6, 0x47, 8, 0x89, 10, 11, 12, 13, 14, 15, 16}

func (b *broker) expandNames(text string, round int16) string {
	return strings.NewReplacer("%p", b.prefix, "%v", strconv.Itoa(int(round)), "%long", strings.Repeat("x", 250)).
		Replace(text)
}

func (b *broker) buildRequest(c *testCase, version, round int16) (kmsg.Request, error) {
	var err error
	text := variable.ReplaceAllStringFunc(b.expandNames(c.template, round), func(name string) string {
		value, ok := b.variables[name[1:]]
		if !ok {
			err = fmt.Errorf("no earlier case has saved %s", name)
		}
		return value
	})
	if err != nil {
		return nil, err
	}
	request := kmsg.RequestForKey(c.key)
	err = b.fill(reflect.ValueOf(request).Elem(), json.RawMessage(text), "")
	request.SetVersion(version)
	return request, err
}

// fill sets v from JSON. Unlike json.Unmarshal, it starts each struct from the protocol's defaults, and understands
// the short forms of topic ids and bytes.
func (b *broker) fill(v reflect.Value, source json.RawMessage, field string) error {
	var text string
	isText := json.Unmarshal(source, &text) == nil
	switch kind := v.Kind(); {
	case string(source) == "null":
		v.SetZero()
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return b.fill(v.Elem(), source, field)
	case kind == reflect.Struct:
		return b.fillStruct(v, source)
	case kind == reflect.Array && isText:
		v.Set(reflect.ValueOf(b.topicID(text)))
	case kind == reflect.Slice && isText:
		data, err := expandBytes(field, text)
		v.SetBytes(data)
		return err
	case kind == reflect.Slice:
		var items []json.RawMessage
		err := json.Unmarshal(source, &items)
		v.Set(reflect.MakeSlice(v.Type(), len(items), len(items)))
		for i, item := range items {
			err = errors.Join(err, b.fill(v.Index(i), item, field))
		}
		return err
	case v.CanInt():
		// kmsg's enumerations want their names, but cases also need numbers that have none.
		number, err := strconv.ParseInt(string(source), 10, v.Type().Bits())
		v.SetInt(number)
		return err
	default:
		return json.Unmarshal(source, v.Addr().Interface())
	}
	return nil
}

func (b *broker) fillStruct(v reflect.Value, source json.RawMessage) error {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(source, &members); err != nil {
		return err
	}
	if withDefaults, ok := v.Addr().Interface().(interface{ Default() }); ok {
		withDefaults.Default()
	}
	// Where one version has names and the next one ids, a case needs only the name.
	if name := members["Topic"]; name != nil && members["TopicID"] == nil && v.FieldByName("TopicID").IsValid() {
		if v.FieldByName("Topic").Kind() == reflect.String {
			members["TopicID"] = name
		}
	}
	for name, member := range members {
		field := v.FieldByName(name)
		if !field.IsValid() {
			return fmt.Errorf("%s has no field %s", v.Type(), name)
		}
		if err := b.fill(field, member, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (b *broker) topicID(name string) [16]byte {
	if id, ok := b.topicIDs[name]; ok || name == "zero" {
		return id
	}
	return unknownTopicID
}

// expandBytes returns the bytes that a text stands for.
func expandBytes(field, text string) ([]byte, error) {
	if field == "Records" {
		return buildBatches(text)
	}
	if topic, ok := strings.CutPrefix(text, "subscription:"); ok {
		subscription := kmsg.NewConsumerMemberMetadata()
		subscription.Version, subscription.Topics = 1, []string{topic}
		return subscription.AppendTo(nil), nil
	}
	if salt, ok := strings.CutPrefix(text, "salted:"); ok {
		return pbkdf2.Key(sha256.New, password, []byte(salt), 4096, sha256.Size)
	}
	return []byte(text), nil
}
