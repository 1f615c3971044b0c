// Wire-diff sends the same requests to Apache Kafka and to Chronik, in every version of each API, and compares the
// responses field by field. See README.md.
package main

import (
	"embed"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"
)

//go:embed cases/*.txt
var caseFiles embed.FS

func main() {
	kafka := flag.String("kafka", "", "`PLAINTEXT,SASL`: the addresses of two listeners of Apache Kafka")
	chronik := flag.String("chronik", "", "`PLAINTEXT,SASL`: the same of Chronik")
	only := flag.String("only", "", "run only the fixtures and the files of cases whose name matches this `regexp`")
	verbose := flag.Bool("v", false, "print each of Chronik's responses")
	flag.Parse()
	if *kafka == "" || *chronik == "" || flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	agree, err := compareBrokers(*kafka, *chronik, *only, *verbose)
	if err != nil {
		fmt.Fprintln(os.Stderr, "wire-diff:", err)
		os.Exit(2)
	}
	if !agree {
		os.Exit(1)
	}
}

// compareBrokers runs the cases and prints the report. An error means that the comparison could not be made.
func compareBrokers(kafka, chronik, only string, verbose bool) (agree bool, err error) {
	filter, err := regexp.Compile(only)
	if err != nil {
		return false, err
	}
	sections, err := loadCases(caseFiles)
	if err != nil {
		return false, err
	}
	// New names for each run, so that brokers can be used again.
	prefix := "wd" + strconv.FormatInt(time.Now().UnixMilli()%1e9, 36)
	r := runner{report: newReport(), verbose: verbose}
	if r.kafka, err = newBroker("Kafka", kafka, prefix); err != nil {
		return false, err
	}
	if r.chronik, err = newBroker("Chronik", chronik, prefix); err != nil {
		return false, err
	}
	for _, s := range sections {
		if s.file == fixturesFile || filter.MatchString(s.file) {
			err := r.runSection(s)
			if err != nil && s.file == fixturesFile {
				return false, err
			} else if err != nil {
				r.report.problems = append(r.report.problems, err.Error())
			}
		}
	}
	if only == "" {
		r.report.checkCoverage(r.chronik.versions)
	}
	return r.report.print(os.Stdout), nil
}
