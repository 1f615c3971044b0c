// Loads a source, compares two clusters, and is the franz-go application of the tests. See ../README.md.
package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const usage = `tool load BOOTSTRAP RECORDS SECONDS
tool compare SOURCE DESTINATION TOPIC...
tool produce BOOTSTRAP TOPIC NAME RATE
tool consume BOOTSTRAP TOPIC GROUP PROTOCOL [ISOLATION]`

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 4 && args[0] == "load":
		load(args[1], number(args[2]), time.Duration(number(args[3]))*time.Second)
	case len(args) > 3 && args[0] == "compare":
		compare(args[1], args[2], args[3:])
	case len(args) == 5 && args[0] == "produce":
		produce(args[1], args[2], args[3], number(args[4]))
	case (len(args) == 5 || len(args) == 6) && args[0] == "consume":
		consume(args[1], args[2], args[3], args[4], len(args) == 6 && args[5] == "read_committed")
	default:
		fail("%s", usage)
	}
}

func connect(bootstrap string, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(bootstrap, ",")...))...)
	check(err)
	return client
}

func number(text string) int {
	value, err := strconv.Atoi(text)
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		fail("%v", err)
	}
}

func fail(format string, args ...any) {
	fmt.Fprintf(os.Stderr, format+"\n", args...)
	os.Exit(1)
}
