// Sends the requests of the cases to both brokers.

package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// patience limits every wait.
const patience = 30 * time.Second

// transientErrors say something about the moment, such as a coordinator that is still loading, and nothing about the
// request. Clients retry after them, and so does the comparison.
var transientErrors = []string{
	"COORDINATOR_LOAD_IN_PROGRESS", "COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR", "CONCURRENT_TRANSACTIONS",
	"NOT_LEADER_FOR_PARTITION",
}

type runner struct {
	kafka, chronik *broker
	report         *report
	verbose        bool
}

// versions returns the versions of an API that both brokers and kmsg have. The cases of ApiVersions find versions that
// only one broker has.
func (r *runner) versions(key int16) (versionRange, error) {
	a, inKafka := r.kafka.versions[key]
	b, inChronik := r.chronik.versions[key]
	if !inKafka || !inChronik {
		return versionRange{}, fmt.Errorf("%s has cases, but a broker does not advertise it", kmsg.NameForKey(key))
	}
	return versionRange{max(a.from, b.from), min(a.to, b.to, kmsg.RequestForKey(key).MaxVersion())}, nil
}

func (r *runner) runSection(s *section) error {
	defer r.kafka.disconnect()
	defer r.chronik.disconnect()
	if s.each == noAPI {
		return r.runCases(s, 0)
	}
	rounds, err := r.versions(s.each)
	for round := rounds.from; err == nil && round <= rounds.to; round++ {
		err = r.runCases(s, round)
	}
	return err
}

func (r *runner) runCases(s *section, round int16) error {
	for _, c := range s.cases {
		common, err := r.versions(c.key)
		if err != nil {
			return fmt.Errorf("%s: %w", c.place, err)
		}
		from, to := max(common.from, c.versions.from), min(common.to, c.versions.to)
		if c.key == s.each {
			from, to = max(from, round), min(to, round)
		} else if c.once || s.each != noAPI {
			from = max(from, to)
		}
		for version := from; version <= to; version++ {
			if s.each == noAPI {
				round = version
			}
			if err := r.runCase(c, version, round); err != nil {
				return fmt.Errorf("%s: %s, version %d: %w", c.place, c.title, version, err)
			}
		}
	}
	return nil
}

func (r *runner) runCase(c *testCase, version, round int16) error {
	var kafka, chronik fields
	var kafkaErr, chronikErr error
	var both sync.WaitGroup
	both.Go(func() { kafka, kafkaErr = r.kafka.ask(c, version, round) })
	both.Go(func() { chronik, chronikErr = r.chronik.ask(c, version, round) })
	both.Wait()
	if err := errors.Join(kafkaErr, chronikErr); err != nil {
		return err
	}
	if r.verbose {
		fmt.Printf("%s, version %d: %v\n", c.title, version, chronik)
	}
	r.report.add(c, version, kafka, chronik)
	return nil
}

// ask sends the request of a case until the response is final, and returns the fields to compare.
func (b *broker) ask(c *testCase, version, round int16) (fields, error) {
	request, err := b.buildRequest(c, version, round)
	if err != nil {
		return nil, err
	}
	via := c.route
	via.connection = b.expandNames(via.connection, round)
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		got, err := b.askOnce(c, via, request)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", b.name, err)
		}
		if c.isFinal(got) {
			maps.DeleteFunc(got, func(path, _ string) bool { return !c.compares(path) })
			return got, nil
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("%s still answers after %s: %v", b.name, patience, got)
		}
	}
}

func (b *broker) askOnce(c *testCase, via route, request kmsg.Request) (fields, error) {
	response, err := b.send(via, request)
	if errors.Is(err, errClosed) || errors.Is(err, errNoResponse) {
		return fields{responseField: err.Error()}, nil
	}
	if err != nil {
		return nil, err
	}
	if err := b.learn(response, c.saves); err != nil {
		return nil, err
	}
	return b.flatten(response), nil
}

func (c *testCase) isFinal(got fields) bool {
	isAwaited := c.until == nil
	for path, value := range got {
		if slices.Contains(transientErrors, value) {
			return false
		}
		isAwaited = isAwaited || c.until.MatchString(path+": "+value)
	}
	return isAwaited
}
