package natsconf

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/internal/include"
)

// token is a value as the parser returns it.
type token interface {
	Value() any
	IsUsedVariable() bool
	SourceFile() string
	Line() int
}

// parse reads the file into plain values, under the harness's names for its keys.
func (r *reader) parse() error {
	if r.File == "" {
		return nil
	}
	path, err := r.copies.add(r.File, nil)
	if err != nil {
		return err
	}
	tokens, err := parseWith(path, r.Env)
	if err != nil {
		return fmt.Errorf("%s: %s", r.File, r.copies.restore(err.Error()))
	}
	if err := include.CheckValues(tokens); err != nil {
		return fmt.Errorf("%s: %w", r.File, err)
	}
	r.settings = r.unwrapBlock(tokens, topLevel, "")
	return nil
}

func (r *reader) unwrap(v any, s *schema, path string) any {
	switch v := v.(type) {
	case token:
		r.tokens[path] = v
		return r.unwrap(v.Value(), s, path)
	case map[string]any:
		return r.unwrapBlock(v, s, path)
	case []any:
		all := make([]any, len(v))
		for i := range v {
			all[i] = r.unwrap(v[i], s, join(path, strconv.Itoa(i)))
		}
		return all
	}
	return v
}

// unwrapBlock drops the definitions of variables that are no settings too. A node would refuse them as
// unknown, because its file has their values in place of the references.
func (r *reader) unwrapBlock(tokens map[string]any, s *schema, path string) cluster.Settings {
	settings := cluster.Settings{}
	for _, key := range slices.Sorted(maps.Keys(tokens)) {
		name, f, inner := s.lookUp(key)
		t, ok := tokens[key].(token)
		needsLowerCase := s == topLevel && name == "system_account" || path == "resolver"
		ignored := needsLowerCase && key != strings.ToLower(key)
		noSetting := f == unknown || ignored || path == "accounts"
		switch {
		case ok && t.IsUsedVariable() && noSetting:
		case ignored:
			r.note("%s is left out: nats-server ignores this key unless it is in lower case", join(path, key))
		default:
			at := join(path, name)
			if r.written != nil {
				r.written[at] = append(r.written[at], key)
			}
			settings[name] = r.both(settings[name], r.unwrap(tokens[key], inner, at), at)
		}
	}
	return settings
}

// both joins the values of a setting that a block has in two spellings.
func (r *reader) both(first, second any, path string) any {
	if a, b := block(first), block(second); a != nil && b != nil {
		for _, key := range slices.Sorted(maps.Keys(b)) {
			a[key] = r.both(a[key], b[key], join(path, key))
		}
		return a
	}
	if first != nil && !reflect.DeepEqual(first, second) {
		r.note("%s is set twice, and nats-server may take either: the test takes that of %s", path, r.place(path))
	}
	return second
}

// place is the file and line of a setting, or else its path.
func (r *reader) place(path string) string {
	if t := r.tokens[path]; t != nil {
		return fmt.Sprintf("%s:%d", r.copies.originals[t.SourceFile()], t.Line())
	}
	return path
}

func join(path, key string) string { return strings.TrimPrefix(path+"."+key, ".") }

// block is nil for a value that is no block.
func block(v any) cluster.Settings {
	b, _ := v.(cluster.Settings)
	return b
}

// list returns the values of a setting that takes one or several.
func list(v any) []any {
	if all, ok := v.([]any); ok || v == nil {
		return all
	}
	return []any{v}
}

// text is "" for a value that is no string.
func text(v any) string {
	s, _ := v.(string)
	return s
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
