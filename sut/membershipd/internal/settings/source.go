package settings

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/conf"

	"github.com/unibus/unibus/sut/internal/include"
	"github.com/unibus/unibus/sut/spelling"
)

// Limits of a file with all its includes.
const (
	maxBytes = 4 << 20
	maxFiles = 1000
)

// source is a file with its includes in their places. It stays in memory, because it may hold the key
// of the store.
type source struct {
	lines        []line
	files, bytes int
}

type line struct {
	text, file string
	number     int
}

func (l line) place() string { return fmt.Sprintf("%s:%d", l.file, l.number) }

// line takes a number by which the parser counts.
func (s *source) line(number int) line { return s.lines[min(max(number, 1), len(s.lines))-1] }

var (
	// braces enclose a file in the form of JSON.
	braces = regexp.MustCompile(`^((?:\s|#.*\n|//.*\n)*)\{((?s).*?)\}(?:\s|(?:#|//)[^"\n]*)*$`)
	// badUnit follows a number that the parser drops without a word, as in "8MBi".
	badUnit = regexp.MustCompile(`(?i)^(?:[^#/"']|"[^"]*")*[\s:=]\d+[kmgtpe](?:bb|bi|ii|ib[bi])[bi]*(?:[\s,;}]|$)`)
	// separator may follow an include.
	separator = regexp.MustCompile(`^[ \t]*[,;]`)
)

// add reads a file that the files in chain include.
func (s *source) add(path string, chain []string) error {
	if err := include.CheckCycle(path, chain); err != nil {
		return err
	}
	content, err := spelling.ReadFile(path, maxBytes)
	if err != nil {
		return err
	}
	if s.files, s.bytes = s.files+1, s.bytes+len(content); s.files > maxFiles || s.bytes > maxBytes {
		return fmt.Errorf("with its includes a file may have %d MiB and %d files", maxBytes>>20, maxFiles)
	}
	text, done, number := braces.ReplaceAllString(string(content), "$1$2"), 0, 1
	for _, d := range include.Find(path, text) {
		s.addLines(text[done:d.From], path, number)
		if err := s.add(d.Path, append(chain, path)); err != nil {
			return fmt.Errorf("%s:%d: %w", path, d.Line, err)
		}
		done, number = d.To+len(separator.FindString(text[d.To:])), d.Line
	}
	s.addLines(text[done:], path, number)
	return nil
}

func (s *source) addLines(text, file string, first int) {
	for i, l := range strings.Split(text, "\n") {
		s.lines = append(s.lines, line{l, file, first + i})
	}
}

// sentinel is a last key. The parser loses it in a string or a block that does not end, and may report
// no error.
const sentinel = "end of the file"

func (s *source) parse() (map[string]any, error) {
	var text strings.Builder
	for _, l := range s.lines {
		if badUnit.MatchString(l.text) {
			return nil, fmt.Errorf("%s: a number has an unknown unit: want one such as KB, MB or GiB", l.place())
		}
		text.WriteString(l.text + "\n")
	}
	fmt.Fprintf(&text, "%q: true\n", sentinel)
	block, err := conf.ParseWithChecks(text.String())
	if err != nil {
		return nil, s.explain(err.Error())
	}
	if block[sentinel] == nil {
		return nil, fmt.Errorf("%s: the file ends within a setting", s.line(len(s.lines)).place())
	}
	delete(block, sentinel)
	return block, nil
}

var (
	lineNumber = regexp.MustCompile(` on line (\d+)| \(:(\d+):\d+\)`)
	quotation  = regexp.MustCompile(`'[^' ]{4,}'`)
	variable   = regexp.MustCompile(`^'[A-Z_][A-Z0-9_]*'$`)
)

// explain puts the user's file and line into an error of the parser, and takes values out of it.
func (s *source) explain(message string) error {
	place := s.lines[0].file
	if m := lineNumber.FindStringSubmatch(message); m != nil {
		n, _ := strconv.Atoi(m[1] + m[2]) // digits
		if place = s.line(n).place(); n > len(s.lines) {
			message = "the file ends within a setting"
		}
	}
	message = quotation.ReplaceAllStringFunc(lineNumber.ReplaceAllString(message, ""), func(q string) string {
		if variable.MatchString(q) {
			return q
		}
		return "'...'"
	})
	return fmt.Errorf("%s: %s", place, message)
}

// token is a value as the parser returns it. Line and position are those of its key.
type token interface {
	Value() any
	Line() int
	Position() int
	SourceFile() string
	IsUsedVariable() bool
}

// valued is another value in the place of a token.
type valued struct {
	token
	value any
}

func (v valued) Value() any { return v.value }
