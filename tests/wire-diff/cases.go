// The format of the files of cases, which README.md describes.

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fixturesFile runs first. It creates what the other files need.
const fixturesFile = "fixtures.txt"

// noAPI is the key of a section without `[each API]`.
const noAPI = -1

// versionRange includes both ends.
type versionRange struct{ from, to int16 }

// testCase is a request, and how to compare the responses to it.
type testCase struct {
	place, title string
	key          int16
	versions     versionRange
	once         bool   // only in the newest version
	template     string // the request as JSON
	route        route
	saves        map[string]string // paths in the response, by the name of their variable
	until        *glob
	only, ignore []glob
	accepted     []*acceptedDifference
}

// route is the connection that a request takes.
type route struct {
	sasl       bool   // to the listener with SASL
	user       string // log in first
	connection string // the name of a connection that stays open; without one each request has its own
}

type acceptedDifference struct {
	pattern glob
	reason  string
	seen    bool
}

// section is a list of cases. Without `each`, every case runs in all its versions before the next one begins.
type section struct {
	file  string
	each  int16 // the whole list runs once for each version of this API
	cases []*testCase
}

// glob matches a whole text. Only `*` is special.
type glob struct {
	text string
	*regexp.Regexp
}

func newGlob(text string) glob {
	return glob{text, regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(text), `\*`, ".*") + "$")}
}

func loadCases(files fs.FS) ([]*section, error) {
	names, err := fs.Glob(files, "cases/*.txt")
	if err != nil {
		return nil, err
	}
	first := path.Join("cases", fixturesFile)
	names = append([]string{first}, slices.DeleteFunc(names, func(name string) bool { return name == first })...)
	var all []*section
	for _, name := range names {
		text, err := fs.ReadFile(files, name)
		if err != nil {
			return nil, err
		}
		sections, err := parseCases(path.Base(name), string(text))
		if err != nil {
			return nil, err
		}
		all = append(all, sections...)
	}
	return all, nil
}

func parseCases(file, text string) ([]*section, error) {
	current := &section{file: file, each: noAPI}
	sections := []*section{current}
	for i, line := range strings.Split(text, "\n") {
		place, content := fmt.Sprintf("%s:%d", file, i+1), strings.TrimSpace(line)
		var err error
		switch {
		case content == "" || content[0] == '#':
		case line[0] == '[':
			current = &section{file: file, each: noAPI}
			sections = append(sections, current)
			if content != "[end]" {
				current.each, err = apiKey(strings.TrimSuffix(strings.TrimPrefix(content, "[each "), "]"))
			}
		case line[0] != ' ':
			var c *testCase
			c, err = parseHeading(place, content)
			current.cases = append(current.cases, c)
		case len(current.cases) == 0:
			err = errors.New("an indented line needs a case before it")
		default:
			err = current.cases[len(current.cases)-1].parseDetail(content)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", place, err)
		}
	}
	return sections, checkReasons(sections)
}

func checkReasons(sections []*section) error {
	for _, s := range sections {
		for _, c := range s.cases {
			if slices.ContainsFunc(c.accepted, func(d *acceptedDifference) bool { return d.reason == "" }) {
				return fmt.Errorf("%s: `differs` needs `because` after it", c.place)
			}
		}
	}
	return nil
}

var heading = regexp.MustCompile(`^(@?)(\w+)(?: v(\d{1,3})(?:-(\d{1,3})|\+))?: (.+)$`)

func parseHeading(place, line string) (*testCase, error) {
	m := heading.FindStringSubmatch(line)
	if m == nil {
		return nil, fmt.Errorf("not the heading of a case: %s", line)
	}
	key, keyErr := apiKey(m[2])
	from, fromErr := strconv.Atoi(cmp.Or(m[3], "0"))
	to, toErr := strconv.Atoi(cmp.Or(m[4], strconv.Itoa(math.MaxInt16)))
	return &testCase{
		place: place, title: m[2] + ": " + m[5], key: key, versions: versionRange{int16(from), int16(to)},
		once: m[1] != "", saves: map[string]string{},
	}, errors.Join(keyErr, fromErr, toErr)
}

func (c *testCase) parseDetail(line string) error {
	if strings.ContainsRune(`{["`, rune(line[0])) {
		c.template += line
		return nil
	}
	switch word, rest, _ := strings.Cut(line, " "); word {
	case "save":
		for pair := range strings.FieldsSeq(rest) {
			name, field, _ := strings.Cut(pair, "=")
			c.saves[name] = field
		}
	case "sasl":
		c.route.sasl = true
	case "as":
		c.route.sasl, c.route.user = true, rest
	case "on":
		c.route.connection = rest
	case "until":
		c.until = new(newGlob(rest))
	case "only":
		c.only = append(c.only, newGlob(rest))
	case "ignore":
		c.ignore = append(c.ignore, newGlob(rest))
	case "differs":
		c.accepted = append(c.accepted, &acceptedDifference{pattern: newGlob(rest)})
	case "because":
		for _, d := range c.accepted {
			d.reason = cmp.Or(d.reason, rest)
		}
	default:
		return fmt.Errorf("unknown keyword %q", word)
	}
	return nil
}

// compares reports whether the case compares the field with this path.
func (c *testCase) compares(path string) bool {
	matches := func(g glob) bool { return g.MatchString(path) }
	isChosen := c.only == nil || slices.ContainsFunc(c.only, matches)
	return path == responseField || isChosen && !slices.ContainsFunc(c.ignore, matches)
}

func apiKey(name string) (int16, error) {
	for key := range int16(kmsg.MaxKey + 1) {
		if strings.EqualFold(kmsg.NameForKey(key), name) {
			return key, nil
		}
	}
	return 0, fmt.Errorf("there is no API %q", name)
}
