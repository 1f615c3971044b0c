// Judges the responses, and whether the cases cover what Chronik advertises.

package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// withoutSuccess has the APIs that can't succeed in this setup, with the reason.
var withoutSuccess = map[kmsg.Key]string{
	kmsg.UnregisterBroker:                      "the only broker is running",
	kmsg.StreamsGroupTopologyDescriptionUpdate: "Kafka needs a plugin for it",
}

// withoutFailure has the APIs that can't fail in this setup, with the reason.
var withoutFailure = map[kmsg.Key]string{kmsg.ListGroups: "it leaves out what a user may not see"}

// coverage is what was compared of an API.
type coverage struct {
	versions         map[int16]bool
	success, failure bool
}

type report struct {
	cases                   []*testCase                      // those that ran, in order
	unexpected              map[*testCase]map[string][]int16 // the versions that show each difference
	covered                 map[int16]*coverage
	problems                []string // other than differences
	equal, accepted, failed int      // requests
}

func newReport() *report {
	return &report{unexpected: map[*testCase]map[string][]int16{}, covered: map[int16]*coverage{}}
}

func (r *report) add(c *testCase, version int16, kafka, chronik fields) {
	if r.unexpected[c] == nil {
		r.cases = append(r.cases, c)
		r.unexpected[c] = map[string][]int16{}
	}
	r.cover(c.key, version, chronik)
	count := &r.equal
	for _, difference := range differences(kafka, chronik) {
		if !c.accept(difference) {
			count = &r.failed
			r.unexpected[c][difference] = append(r.unexpected[c][difference], version)
		} else if count == &r.equal {
			count = &r.accepted
		}
	}
	*count++
}

// differences returns a line "PATH: KAFKA | CHRONIK" for each field that differs.
func differences(kafka, chronik fields) (lines []string) {
	if kafka[responseField] != chronik[responseField] {
		return []string{fmt.Sprintf("%s: %s | %s", responseField, kafka.outcome(), chronik.outcome())}
	}
	paths := maps.Clone(kafka)
	maps.Copy(paths, chronik)
	missing := "" // the last element that one broker lacks; its fields get no lines of their own
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		a, b := kafka.value(path), chronik.value(path)
		if a == b || strings.HasPrefix(path, missing+".") {
			continue
		}
		lines = append(lines, fmt.Sprintf("%s: %s | %s", path, a, b))
		if strings.HasSuffix(path, "]") && (a == absent || b == absent) {
			missing = path
		}
	}
	return lines
}

// accept reports whether the case declares a difference, and notes that it was seen.
func (c *testCase) accept(difference string) (isDeclared bool) {
	for _, d := range c.accepted {
		if d.pattern.MatchString(difference) {
			d.seen, isDeclared = true, true
		}
	}
	return isDeclared
}

func (r *report) cover(key, version int16, response fields) {
	api := cmp.Or(r.covered[key], &coverage{versions: map[int16]bool{}})
	r.covered[key] = api
	api.versions[version] = true
	if response[responseField] == decoded {
		hasErrors := len(response.errorNames()) > 0
		api.success, api.failure = api.success || !hasErrors, api.failure || hasErrors
	}
}

// checkCoverage demands of each API a case in every version, one that succeeds and one that fails.
func (r *report) checkCoverage(advertised map[int16]versionRange) {
	for _, key := range slices.Sorted(maps.Keys(advertised)) {
		gap := func(text string) {
			r.problems = append(r.problems, fmt.Sprintf("%s (key %d) has %s", kmsg.NameForKey(key), key, text))
		}
		api := r.covered[key]
		if api == nil {
			gap("no case")
			continue
		}
		for version := advertised[key].from; version <= advertised[key].to; version++ {
			if !api.versions[version] {
				gap(fmt.Sprintf("no case in version %d", version))
			}
		}
		if !api.success && withoutSuccess[kmsg.Key(key)] == "" {
			gap("no case that succeeds")
		}
		if !api.failure && withoutFailure[kmsg.Key(key)] == "" {
			gap("no case that fails")
		}
	}
}

// print writes the report, and returns whether all is as the cases say.
func (r *report) print(out io.Writer) bool {
	problems := slices.Clone(r.problems)
	for _, c := range r.cases {
		var lines []string
		for _, difference := range slices.Sorted(maps.Keys(r.unexpected[c])) {
			lines = append(lines, fmt.Sprintf("v%v %s", slices.Compact(r.unexpected[c][difference]), difference))
		}
		for _, d := range c.accepted {
			if !d.seen {
				lines = append(lines, "declared, but not found: "+d.pattern.text)
			}
		}
		if lines != nil {
			problems = append(problems, fmt.Sprintf("%s: %s\n    %s", c.place, c.title, strings.Join(lines, "\n    ")))
		}
	}
	for _, problem := range problems {
		fmt.Fprintln(out, problem)
	}
	fmt.Fprintf(out, "%d cases of %d APIs: %d responses are equal, %d differ as declared, %d differ otherwise\n",
		len(r.cases), len(r.covered), r.equal, r.accepted, r.failed)
	return len(problems) == 0
}
