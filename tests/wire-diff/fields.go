// Turns a response into fields that can be compared between two brokers.

package main

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fields are the values of a response by their path, such as "Topics[t].Partitions[0].ErrorCode". "PATH.#" is the
// length of a list.
type fields map[string]string

// responseField is `decoded`, or says what happened instead.
const responseField, decoded = "response", "decoded"

// absent is the value of a field that only the other broker has.
const absent = "absent"

// uncompared fields describe the installation or the moment, or are texts for people.
var uncompared = strings.Fields(`ThrottleMillis Version UnknownTags Host Port ClusterID Dir TotalBytes UsableBytes Size
	ClientHost StartTimestamp LastFetchTimestamp LastCaughtUpTimestamp LastTimestamp ReplicaDirectoryID
	FinalizedFeaturesEpoch Documentation ErrorMessage AcknowledgeErrorMessage StatusDetail`)

// chosenByBroker are fields of which only the presence is compared.
var chosenByBroker = strings.Fields(`MemberID ProducerID SessionID LogAppendTime`)

// elementNames are the fields that identify an element of a list, the best first. So the order is not compared.
var elementNames = strings.Fields(`ApiKey Topic TopicID Partition Group GroupID TransactionalID Name Key ResourceName
	User ConfigName SubtopologyID Feature Type CurrentTxnStartOffset`)

// installationSettings differ between any two brokers.
var installationSettings = strings.Fields(`listeners advertised.listeners log.dirs log.dir controller.quorum.voters
	process.roles controller.listener.names inter.broker.listener.name listener.security.protocol.map`)

func (f fields) value(path string) string {
	if value, ok := f[path]; ok {
		return value
	}
	return absent
}

// errorNames returns the errors in the response, each once.
func (f fields) errorNames() []string {
	names := map[string]bool{}
	for path, value := range f {
		if strings.HasSuffix(path, "ErrorCode") && value != "NONE" {
			names[value] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// outcome describes the whole response in a few words.
func (f fields) outcome() string {
	if names := f.errorNames(); names != nil {
		return strings.Join(names, ", ")
	}
	return f[responseField]
}

func (b *broker) flatten(response kmsg.Response) fields {
	out := fields{responseField: decoded}
	b.walk(out, reflect.ValueOf(response), "", "")
	return out
}

// walk adds the values below v. `field` is the name of the innermost field of a struct.
func (b *broker) walk(out fields, v reflect.Value, path, field string) {
	switch kind := v.Kind(); {
	case isUncompared(field, path):
	case (kind == reflect.Pointer || kind == reflect.Slice) && v.IsNil():
		out[path] = "null"
	case kind == reflect.Pointer:
		b.walk(out, v.Elem(), path, field)
	case kind == reflect.Struct:
		if strings.HasSuffix(path, "]") {
			out[path] = "present"
		}
		for i := range v.NumField() {
			name := v.Type().Field(i).Name
			b.walk(out, v.Field(i), strings.TrimPrefix(path+"."+name, "."), name)
		}
	case kind == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		b.walkList(out, v, path, field)
	default:
		out[path] = b.describe(v, field)
	}
}

func isUncompared(field, path string) bool {
	// The host of an ACL comes from the request.
	return slices.Contains(uncompared, field) && !(field == "Host" && strings.Contains(path, "ACLs["))
}

func (b *broker) walkList(out fields, list reflect.Value, path, field string) {
	out[path+".#"] = fmt.Sprint(list.Len())
	occurrences, unnamed := map[string]int{}, 0
	for i := range list.Len() {
		name, isNamed := b.elementName(list.Index(i))
		if !isNamed {
			name = fmt.Sprint(unnamed)
			unnamed++
		}
		if field == "Configs" && slices.Contains(installationSettings, name) {
			continue
		}
		if occurrences[name]++; occurrences[name] > 1 {
			name = fmt.Sprintf("%s, %d", name, occurrences[name])
		}
		b.walk(out, list.Index(i), path+"["+name+"]", field)
	}
}

func (b *broker) elementName(element reflect.Value) (name string, isNamed bool) {
	if element.Kind() == reflect.String {
		return b.generalise(element.String()), true
	}
	if element.Kind() == reflect.Struct {
		for _, name := range elementNames {
			if v := reflect.Indirect(element.FieldByName(name)); v.IsValid() && (v.CanInt() || !v.IsZero()) {
				return b.describe(v, name), true
			}
		}
	}
	return "", false
}

func (b *broker) describe(v reflect.Value, field string) string {
	switch {
	case strings.HasSuffix(field, "ErrorCode"):
		return errorName(int16(v.Int()))
	case field == "TopicID":
		return b.topicName(v.Interface().([16]byte))
	case slices.Contains(chosenByBroker, field):
		if v.CanInt() && v.Int() < 0 || field != "ProducerID" && v.IsZero() {
			return "unset"
		}
		return "set"
	case field == "RecordBatches" || field == "Records":
		return describeBatches(v.Bytes())
	case v.Kind() == reflect.Slice:
		return b.generalise(fmt.Sprintf("%q", v.Bytes()))
	}
	return b.generalise(fmt.Sprint(v.Interface()))
}

func errorName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	if err := kerr.TypedErrorForCode(code); err.Code == code {
		return err.Message
	}
	return fmt.Sprint("error ", code)
}

func (b *broker) topicName(id [16]byte) string {
	for name, known := range b.topicIDs {
		if known == id {
			return b.generalise(name)
		}
	}
	if id == [16]byte{} {
		return "zero"
	}
	return "other id"
}

// generalise puts placeholders in place of the prefix of this run, and of saved values such as member ids.
func (b *broker) generalise(text string) string {
	// Shorter values, such as epochs, would also match other numbers.
	const minLength = 16
	for _, name := range slices.Sorted(maps.Keys(b.variables)) {
		if value := b.variables[name]; len(value) >= minLength {
			text = strings.ReplaceAll(text, value, "$"+name)
		}
	}
	return strings.ReplaceAll(text, b.prefix, "%p")
}
