// Package settings reads the daemon's configuration file, which has nats-server's syntax.
//
// Many nats-server settings would undermine the daemon's guarantees, so the file cannot simply be passed on.
// nats-server's own code parses the file and interprets each value, but the tables in keys.go decide what happens to
// each key:
//
//	file, includes -> parser -> keys.go --> for the server: Apply
//	                                    --> for the daemon: Options, Value
//	                                    --> refused:        Err, with file, line and reason
//
// Errors and warnings never contain the value of a secret.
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

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// nats-server's option parser and its validation are private, so they are called through package seam.

// A File holds the settings of a configuration file and its includes. The zero value is an empty file.
//
// Methods identify a setting by its canonical name, such as "jetstream.key", in which each part is the first alias
// listed in keys.go.
type File struct {
	Options  server.Options // the accepted settings, as nats-server interprets them
	Warnings []string

	source   source
	visited  []setting          // every known key in the file, including blocks and refused keys
	accepted map[string]setting // by canonical name
	refusals []refusal
}

// A setting is one key in the file, with its value and its rule.
type setting struct {
	token              // the value from nats-server's parser, with the position of its key
	rule               // from keys.go: who uses the key, how it is checked, and the nested keys of a block
	key         string // as written in the file, such as "ek"
	writtenPath string // key with its enclosing blocks, such as "jetstream.ek"
	name        string // the canonical name, such as "jetstream.key"
}

type refusal struct {
	line int
	text string
}

// Read reads a configuration file. It fails if the file cannot be read or parsed. Refused settings are not an error
// here; check [File.Err] for those.
func Read(path string) (*File, error) {
	f := &File{accepted: map[string]setting{}}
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

// visit accepts or refuses each key of a block, recursively. outer is the setting whose value is the block.
func (f *File) visit(block map[string]any, outer setting) {
	for _, key := range slices.Sorted(maps.Keys(block)) {
		t, ok := block[key].(token)
		if !ok { // the block comes from an environment variable, so its values have no position
			t = tokenWithValue{token: outer.token, value: block[key]}
		}
		name, r := outer.block.find(key)
		s := setting{token: t, rule: r, key: key, writtenPath: join(outer.writtenPath, key), name: join(outer.name, name)}
		inner, isBlock := t.Value().(map[string]any)
		switch {
		case t.IsUsedVariable() && name == "": // defines a variable, not a setting
			continue
		case name == "":
			f.refuseUnknown(s, outer.block)
			continue
		case r.block != nil && isBlock:
			f.visit(inner, s)
		default:
			if err := f.accept(s); err != nil {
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

// accept validates a setting and adds it to the accepted settings.
func (f *File) accept(s setting) error {
	if s.block != nil && s.check == nil { // visit has found no block here, and the key has no other form
		return errors.New("want a block in braces")
	}
	if s.use != byValue { // a byValue setting is read as it is, and never reaches nats-server's option parser
		if err := validate(s); err != nil {
			return err
		}
	}
	if s.check != nil {
		if err := s.check(s.Value()); err != nil {
			return err
		}
	}
	if other, twice := f.accepted[s.name]; twice {
		return fmt.Errorf("%s at %s is the same setting: keep one",
			other.writtenPath, f.source.line(other.Line()).position())
	}
	f.accepted[s.name] = s
	if s.secret {
		f.warnAboutSecret(s)
	}
	return nil
}

// warnAboutSecret warns if a secret that is written in the file looks like a quoted variable, or is world-readable.
func (f *File) warnAboutSecret(s setting) {
	l := f.source.line(s.Line())
	value := fmt.Sprint(s.Value())
	if !strings.Contains(l.text, value) {
		return // the value comes from a variable
	}
	if strings.HasPrefix(value, "$") {
		f.warn(s, "the key is this very text: a variable must not be in quotes")
	}
	const worldReadable = 0o004
	if info, err := os.Stat(l.file); err == nil && info.Mode().Perm()&worldReadable != 0 {
		f.warn(s, "every user of this host can read this key: give the file the mode 0600")
	}
}

var (
	// These rewrite nats-server's errors: its position prefix is replaced by ours, and a failed type assertion by the
	// kind of value that it wanted.
	serverPosition = regexp.MustCompile(`(?m)^(:\d+:\d+: )+`)
	wrongType      = regexp.MustCompile(`interface conversion: .*, not (\w+)`)
	types          = map[string]string{"int64": "a whole number such as 100 or 8MB, without quotes",
		"string": "text in quotes", "bool": "true or false"}
)

// validate has nats-server validate one setting in isolation, so that any error can be attributed to its line.
func validate(s setting) error {
	o := &server.Options{}
	err := (&File{accepted: map[string]setting{s.name: s}}).set(o, s.use)
	if err == nil {
		// Set the options that nats-server cross-checks, so that only the setting itself can cause an error.
		o.MaxPending, o.Websocket.Port, o.Websocket.NoTLS = math.MaxInt64, 1, true
		if err = seam.ValidateOptions(o); err == nil {
			return nil
		}
	}
	if m := wrongType.FindStringSubmatch(err.Error()); m != nil {
		return errors.New("want " + cmp.Or(types[m[1]], m[1]))
	}
	return errors.New(serverPosition.ReplaceAllString(err.Error(), ""))
}

// Apply writes to o the settings that are passed to the embedded server unchanged.
func (f *File) Apply(o *server.Options) error { return f.set(o, forServer) }

// set applies the accepted settings that have one of the given uses to o. It rebuilds their nested blocks from the
// canonical names, and passes them to nats-server's option parser.
func (f *File) set(o *server.Options, uses ...use) (err error) {
	top := map[string]any{}
	for name, s := range f.accepted {
		if !slices.Contains(uses, s.use) {
			continue
		}
		block := top
		path := strings.Split(name, ".")
		for _, key := range path[:len(path)-1] {
			if block[key] == nil {
				block[key] = tokenWithValue{token: s, value: map[string]any{}}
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

// Names returns the canonical names of the accepted settings, sorted.
func (f *File) Names() []string { return slices.Sorted(maps.Keys(f.accepted)) }

// Has reports whether the file has a setting and it was accepted.
func (f *File) Has(name string) bool { return f.accepted[name].token != nil }

// Mentions reports whether the file has a setting or a block, whether accepted or refused.
func (f *File) Mentions(name string) bool {
	return slices.ContainsFunc(f.visited, func(s setting) bool { return s.name == name })
}

// Value returns the value of a setting, or the zero value.
func Value[T string | bool](f *File, name string) (value T) {
	if f.Has(name) {
		value, _ = f.accepted[name].Value().(T)
	}
	return value
}

// Changed reports whether the file or one of its includes has changed, or become unreadable, since Read.
func (f *File) Changed() bool {
	var current source
	original := f.source.lines
	if len(original) == 0 {
		return false
	}
	err := current.add(original[0].file, nil)
	return err != nil || !slices.Equal(current.lines, original)
}

// Refuse adds an error about a setting or block to [File.Err]. It does nothing if the file does not mention the name.
func (f *File) Refuse(name, format string, args ...any) {
	if i := slices.IndexFunc(f.visited, func(s setting) bool { return s.name == name }); i >= 0 {
		f.refuse(f.visited[i], fmt.Sprintf(format, args...))
	}
}

// Warn adds a warning about a setting, which must have been accepted.
func (f *File) Warn(name, format string, args ...any) {
	f.warn(f.accepted[name], fmt.Sprintf(format, args...))
}

func (f *File) refuse(s setting, why string) {
	f.refusals = append(f.refusals, refusal{line: s.Line(), text: f.formatMessage(s, why)})
}

func (f *File) warn(s setting, why string) { f.Warnings = append(f.Warnings, f.formatMessage(s, why)) }

func (f *File) formatMessage(s setting, text string) string {
	return fmt.Sprintf("%s: %s: %s", f.source.line(s.Line()).position(), s.writtenPath, text)
}

// Err returns an error that lists all refused settings in file order, or nil if there are none.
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

// A listError is a multi-line error: a heading, followed by one line per item.
type listError []string

func (l listError) Error() string { return strings.Join(l, "\n  ") }

// Lines returns a heading, and a line for each item.
func (l listError) Lines() []string { return l }
