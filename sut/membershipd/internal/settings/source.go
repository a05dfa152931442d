package settings

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/conf"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/internal/include"
)

// This file turns a configuration file and its includes into one text, and parses that with nats-server's parser. It
// expands the includes itself, because the parser follows them without any limit. Each line remembers its original
// file and number, so that errors can point there.

// Limits on a file together with all its includes.
const (
	maxBytes = 4 << 20
	maxFiles = 1000
)

// A source is the text of a file with its includes expanded. It is never written to disk, because it may contain the
// store's encryption key.
type source struct {
	lines        []line
	files, bytes int
}

// A line is a line of the expanded text, with its original file and line number.
type line struct {
	text, file string
	number     int
}

func (l line) position() string { return fmt.Sprintf("%s:%d", l.file, l.number) }

// line returns the line with the given 1-based number in the expanded text. The number is clamped to the valid range.
func (s *source) line(number int) line { return s.lines[min(max(number, 1), len(s.lines))-1] }

var (
	// braces matches the outer braces of a JSON-style file, which must be removed before files are concatenated.
	braces = regexp.MustCompile(`^((?:\s|#.*\n|//.*\n)*)\{((?s).*?)\}(?:\s|(?:#|//)[^"\n]*)*$`)
	// badUnit matches a number with a malformed unit, such as "8MBi", which the parser would silently drop.
	badUnit = regexp.MustCompile(`(?i)^(?:[^#/"']|"[^"]*")*[\s:=]\d+[kmgtpe](?:bb|bi|ii|ib[bi])[bi]*(?:[\s,;}]|$)`)
	// separator matches the comma or semicolon that may follow an include directive.
	separator = regexp.MustCompile(`^[ \t]*[,;]`)
)

// add appends a file, expanding its includes recursively. chain lists the files that include it, to detect cycles.
func (s *source) add(path string, chain []string) error {
	if err := include.CheckCycle(path, chain); err != nil {
		return err
	}
	content, err := spelling.ReadFile(path, maxBytes)
	if err != nil {
		return err
	}
	s.files++
	s.bytes += len(content)
	if s.files > maxFiles || s.bytes > maxBytes {
		return fmt.Errorf("with its includes a file may have %d MiB and %d files", maxBytes>>20, maxFiles)
	}
	text := braces.ReplaceAllString(string(content), "$1$2")
	offset, number := 0, 1 // the byte offset and line number of the text that is still to be added
	for _, d := range include.Find(path, text) {
		s.addLines(text[offset:d.From], path, number)
		if err := s.add(d.Path, append(chain, path)); err != nil {
			return fmt.Errorf("%s:%d: %w", path, d.Line, err)
		}
		offset = d.To + len(separator.FindString(text[d.To:]))
		number = d.Line
	}
	s.addLines(text[offset:], path, number)
	return nil
}

func (s *source) addLines(text, file string, first int) {
	for i, l := range strings.Split(text, "\n") {
		s.lines = append(s.lines, line{text: l, file: file, number: first + i})
	}
}

// sentinel is a key that parse appends to the text. The parser does not always report an unterminated string or block,
// but the sentinel is then missing from its result.
const sentinel = "end of the file"

func (s *source) parse() (map[string]any, error) {
	var text strings.Builder
	for _, l := range s.lines {
		if badUnit.MatchString(l.text) {
			return nil, fmt.Errorf("%s: a number has an unknown unit: want one such as KB, MB or GiB", l.position())
		}
		text.WriteString(l.text + "\n")
	}
	fmt.Fprintf(&text, "%q: true\n", sentinel)
	block, err := conf.ParseWithChecks(text.String())
	if err != nil {
		return nil, s.rewriteParseError(err.Error())
	}
	if block[sentinel] == nil {
		return nil, fmt.Errorf("%s: the file ends within a setting", s.line(len(s.lines)).position())
	}
	delete(block, sentinel)
	return block, nil
}

var (
	lineNumber = regexp.MustCompile(` on line (\d+)| \(:(\d+):\d+\)`)
	quotation  = regexp.MustCompile(`'[^' ]{4,}'`)
	variable   = regexp.MustCompile(`^'[A-Z_][A-Z0-9_]*'$`)
)

// rewriteParseError replaces the position in a parser error with the original file and line. It also redacts quoted
// text, which may be a secret, unless the text looks like the name of an environment variable.
func (s *source) rewriteParseError(message string) error {
	position := s.lines[0].file
	if m := lineNumber.FindStringSubmatch(message); m != nil {
		n, _ := strconv.Atoi(m[1] + m[2]) // only one of the two groups has matched, and it has only digits
		if position = s.line(n).position(); n > len(s.lines) {
			message = "the file ends within a setting"
		}
	}
	message = quotation.ReplaceAllStringFunc(lineNumber.ReplaceAllString(message, ""), func(q string) string {
		if variable.MatchString(q) {
			return q
		}
		return "'...'"
	})
	return fmt.Errorf("%s: %s", position, message)
}

// A token is a value as the parser returns it. Line and Position refer to the value's key.
type token interface {
	Value() any
	Line() int
	Position() int
	SourceFile() string
	IsUsedVariable() bool
}

// A tokenWithValue has the position of an existing token, but a different value.
type tokenWithValue struct {
	token
	value any
}

func (v tokenWithValue) Value() any { return v.value }
