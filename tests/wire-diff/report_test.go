package main

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAllCasesCanBeParsed(t *testing.T) {
	if _, err := loadCases(caseFiles); err != nil {
		t.Fatal(err)
	}
}

func TestADifferenceNeedsAReason(t *testing.T) {
	if _, err := parseCases("f", "Heartbeat: h\n  {}\n  differs *"); err == nil {
		t.Fatal("it was accepted")
	}
}

// judge reports on one Heartbeat case, which Kafka answers without an error.
func judge(t *testing.T, details, chronikError string, advertised map[int16]versionRange) (bool, string) {
	t.Helper()
	sections, err := parseCases("f", "Heartbeat: h\n  {}\n"+details)
	if err != nil {
		t.Fatal(err)
	}
	r := newReport()
	r.add(sections[0].cases[0], 0, fields{responseField: decoded, "ErrorCode": "NONE"},
		fields{responseField: decoded, "ErrorCode": chronikError})
	r.checkCoverage(advertised)
	var out strings.Builder
	return r.print(&out), out.String()
}

func TestExactlyTheDeclaredDifferencesPass(t *testing.T) {
	const declared = "  differs ErrorCode: NONE | A\n  because of a reason"
	for _, c := range []struct {
		details, chronikError string
		passes                bool
	}{{"", "NONE", true}, {"", "A", false}, {declared, "A", true}, {declared, "B", false}, {declared, "NONE", false}} {
		if passes, text := judge(t, c.details, c.chronikError, nil); passes != c.passes {
			t.Errorf("%+v: %s", c, text)
		}
	}
}

func TestWhatIsAdvertisedNeedsCases(t *testing.T) {
	advertised := map[int16]versionRange{kmsg.Heartbeat.Int16(): {0, 1}, kmsg.Fetch.Int16(): {4, 4}}
	passes, text := judge(t, "", "NONE", advertised)
	for _, gap := range []string{"Fetch (key 1) has no case\n", "no case in version 1", "no case that fails"} {
		if passes || !strings.Contains(text, gap) {
			t.Errorf("%q is not reported: %s", gap, text)
		}
	}
}
