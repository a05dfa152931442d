// Package settings reads a file in nats-server's syntax for the daemon. nats-server's own code parses
// it and reads each value. The table in keys.go says what becomes of each key:
//
//	file, includes -> parser -> keys.go --> for the server: Apply
//	                                    --> for the daemon: Options, Value
//	                                    --> refused:        Err, with file, line and reason
//
// No message has the value of a secret.
package settings

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/spelling"
)

// File holds the settings of a file. A name such as "jetstream.key" consists of the first spellings
// in keys.go. The zero value is an empty file.
type File struct {
	Options  server.Options // what nats-server makes of the settings that are taken
	Warnings []string

	source   source
	visited  []setting          // all known keys, also those of blocks
	taken    map[string]setting // by name
	refusals []refusal
}

type setting struct {
	token
	rule
	key     string // as the user spells it
	written string // the same with the keys of its blocks
	name    string
}

type refusal struct {
	line int
	text string
}

// Read fails if it cannot parse the file. [File.Err] tells of the settings in it.
func Read(path string) (*File, error) {
	f := &File{taken: map[string]setting{}}
	if err := f.source.add(path, nil); err != nil {
		return nil, err
	}
	block, err := f.source.parse()
	if err != nil {
		return nil, err
	}
	f.visit(block, setting{rule: rule{block: topLevel}})
	f.findRepeated()
	slices.Sort(f.Warnings)
	return f, f.set(&f.Options, forServer, forDaemon)
}

// visit takes or refuses each key of a block.
func (f *File) visit(block map[string]any, outer setting) {
	for _, key := range slices.Sorted(maps.Keys(block)) {
		t, ok := block[key].(token)
		if !ok { // the block is the value of a variable in the environment
			t = valued{outer.token, block[key]}
		}
		name, r := outer.block.find(key)
		s := setting{t, r, key, join(outer.written, key), join(outer.name, name)}
		inner, isBlock := t.Value().(map[string]any)
		switch {
		case t.IsUsedVariable() && name == "":
			continue
		case name == "":
			f.refuseUnknown(s, outer.block)
			continue
		case r.block != nil && isBlock:
			f.visit(inner, s)
		default:
			if err := f.take(s); err != nil {
				f.refuse(s, err.Error())
			}
		}
		f.visited = append(f.visited, s)
	}
}

func join(block, key string) string { return strings.TrimPrefix(block+"."+key, ".") }

func (f *File) refuseUnknown(s setting, in keys) {
	why := "nats-server " + server.VERSION + " has no such setting here, and no value uses it as a variable"
	if similar := spelling.Similar(strings.ToLower(s.key), in.spellings()); len(similar) > 0 {
		why = "unknown setting: did you mean " + similar[0] + "?"
	}
	f.refuse(s, why)
}

func (f *File) take(s setting) error {
	if s.block != nil && s.check == nil {
		return errors.New("want a block in braces")
	}
	if s.use != byValue {
		if err := validate(s); err != nil {
			return err
		}
	}
	if s.check != nil {
		if err := s.check(s.Value()); err != nil {
			return err
		}
	}
	if other, twice := f.taken[s.name]; twice {
		return fmt.Errorf("%s at %s is the same setting: keep one", other.written, f.source.line(other.Line()).place())
	}
	f.taken[s.name] = s
	if s.secret {
		f.warnOfSecret(s)
	}
	return nil
}

func (f *File) warnOfSecret(s setting) {
	l, value := f.source.line(s.Line()), fmt.Sprint(s.Value())
	if !strings.Contains(l.text, value) {
		return // it comes from a variable
	}
	if strings.HasPrefix(value, "$") {
		f.warn(s, "the key is this very text: a variable must not be in quotes")
	}
	if info, err := os.Stat(l.file); err == nil && info.Mode().Perm()&0o004 != 0 {
		f.warn(s, "every user of this host can read this key: give the file the mode 0600")
	}
}

var (
	serverPlace = regexp.MustCompile(`(?m)^(:\d+:\d+: )+`)
	wrongType   = regexp.MustCompile(`interface conversion: .*, not (\w+)`)
	types       = map[string]string{"int64": "a whole number such as 100 or 8MB, without quotes",
		"string": "text in quotes", "bool": "true or false"}
)

// validate asks nats-server about one setting, so that every error has a place.
func validate(s setting) error {
	o := &server.Options{}
	err := (&File{taken: map[string]setting{s.name: s}}).set(o, s.use)
	if err == nil {
		o.MaxPending, o.Websocket.Port, o.Websocket.NoTLS = math.MaxInt64, 1, true // not what is asked
		if err = seam.ValidateOptions(o); err == nil {
			return nil
		}
	}
	if m := wrongType.FindStringSubmatch(err.Error()); m != nil {
		return errors.New("want " + cmp.Or(types[m[1]], m[1]))
	}
	return errors.New(serverPlace.ReplaceAllString(err.Error(), ""))
}

// Apply sets the options that the daemon leaves to the embedded server.
func (f *File) Apply(o *server.Options) error { return f.set(o, forServer) }

// set gives nats-server the settings of some uses.
func (f *File) set(o *server.Options, uses ...use) (err error) {
	top := map[string]any{}
	for name, s := range f.taken {
		if !slices.Contains(uses, s.use) {
			continue
		}
		block, path := top, strings.Split(name, ".")
		for _, key := range path[:len(path)-1] {
			if block[key] == nil {
				block[key] = valued{s, map[string]any{}}
			}
			block = block[key].(token).Value().(map[string]any)
		}
		block[path[len(path)-1]] = s.token
	}
	for key, value := range top {
		err = errors.Join(err, seam.SetOption(o, key, value))
	}
	return err
}

// Names lists the settings that are taken.
func (f *File) Names() []string { return slices.Sorted(maps.Keys(f.taken)) }

// Has reports whether a setting is taken.
func (f *File) Has(name string) bool { return f.taken[name].token != nil }

// Mentions reports whether the file has a setting or a block, whether it is taken or not.
func (f *File) Mentions(name string) bool {
	return slices.ContainsFunc(f.visited, func(s setting) bool { return s.name == name })
}

// Value returns the value of a setting, or the zero value.
func Value[T string | bool](f *File, name string) (value T) {
	if f.Has(name) {
		value, _ = f.taken[name].Value().(T)
	}
	return value
}

// Changed reports whether the file or one of its includes has another text by now.
func (f *File) Changed() bool {
	var now source
	then := f.source.lines
	if len(then) == 0 {
		return false
	}
	err := now.add(then[0].file, nil)
	return err != nil || !slices.Equal(now.lines, then)
}

// Refuse adds to [File.Err], if the file mentions that setting or block.
func (f *File) Refuse(name, format string, args ...any) {
	if i := slices.IndexFunc(f.visited, func(s setting) bool { return s.name == name }); i >= 0 {
		f.refuse(f.visited[i], fmt.Sprintf(format, args...))
	}
}

// Warn adds to the warnings about a setting that is taken.
func (f *File) Warn(name, format string, args ...any) {
	f.warn(f.taken[name], fmt.Sprintf(format, args...))
}

func (f *File) refuse(s setting, why string) {
	f.refusals = append(f.refusals, refusal{s.Line(), f.about(s, why)})
}

func (f *File) warn(s setting, why string) { f.Warnings = append(f.Warnings, f.about(s, why)) }

func (f *File) about(s setting, text string) string {
	return fmt.Sprintf("%s: %s: %s", f.source.line(s.Line()).place(), s.written, text)
}

// Err lists all refused settings in the order of the file. It is nil if there is none.
func (f *File) Err() error {
	if len(f.refusals) == 0 {
		return nil
	}
	slices.SortStableFunc(f.refusals, func(a, b refusal) int { return a.line - b.line })
	lines := listError{"cannot take these settings:"}
	for _, r := range f.refusals {
		lines = append(lines, r.text)
	}
	return lines
}

type listError []string

func (l listError) Error() string { return strings.Join(l, "\n  ") }

// Lines returns a heading, and a line for each item.
func (l listError) Lines() []string { return l }
