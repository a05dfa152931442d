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

// This file parses the user's nats-server configuration with nats-server's own parser, and converts the result to plain
// maps and lists, from which the test nodes' configurations are generated. Many settings have aliases, so each key is
// replaced by its canonical name from the schema of its block.

// token is a value with its source position, as nats-server's parser returns it.
type token interface {
	Value() any
	IsUsedVariable() bool
	SourceFile() string
	Line() int
}

// parse reads r.File into r.settings, as plain values under canonical key names.
func (r *reader) parse() error {
	if r.File == "" {
		return nil
	}
	// The parser reads temporary copies of the files, so its errors must be mapped back to the original names.
	path, err := r.copies.add(r.File, nil)
	if err != nil {
		return err
	}
	tokens, err := parseWithEnv(path, r.Env)
	if err != nil {
		return fmt.Errorf("%s: %s", r.File, r.copies.withOriginalNames(err.Error()))
	}
	if err := include.CheckValues(tokens); err != nil {
		return fmt.Errorf("%s: %w", r.File, err)
	}
	r.settings = r.unwrapBlock(tokens, topLevelSchema, "")
	return nil
}

// unwrap converts a parsed value to a plain value, and records its tokens in r.tokens. A path is a list of keys
// and list indexes joined by dots, such as "authorization.users.0".
func (r *reader) unwrap(v any, s *schema, path string) any {
	switch v := v.(type) {
	case token:
		r.tokens[path] = v
		return r.unwrap(v.Value(), s, path)
	case map[string]any:
		return r.unwrapBlock(v, s, path)
	case []any:
		items := make([]any, len(v))
		for i := range v {
			items[i] = r.unwrap(v[i], s, joinPath(path, strconv.Itoa(i)))
		}
		return items
	}
	return v
}

// unwrapBlock is unwrap for a block. It drops variable definitions that are not also settings. A node's generated
// file has values in place of the references, so the node would reject the definitions as unknown fields.
func (r *reader) unwrapBlock(tokens map[string]any, s *schema, path string) cluster.Settings {
	settings := cluster.Settings{}
	for _, key := range slices.Sorted(maps.Keys(tokens)) {
		name, treat, inner := s.lookUp(key) // inner is the schema of the key's value
		t, ok := tokens[key].(token)
		// nats-server lower-cases most keys, but looks up system_account (configureSystemAccount) and the keys of the
		// resolver block (processConfigFileLine) exactly as they are written.
		needsLowerCase := s == topLevelSchema && name == "system_account" || path == "resolver"
		ignored := needsLowerCase && key != strings.ToLower(key)
		// Any key of the accounts block could be an account name, so one that is used as a variable counts as a
		// variable.
		notSetting := treat == settingUnknown || ignored || path == "accounts"
		switch {
		case ok && t.IsUsedVariable() && notSetting: // only a variable definition
		case ignored:
			r.note("%s is left out: nats-server ignores this key unless it is in lower case", joinPath(path, key))
		default:
			at := joinPath(path, name)
			settings[name] = r.mergeAliases(settings[name], r.unwrap(tokens[key], inner, at), at)
		}
	}
	return settings
}

// mergeAliases merges the values of a setting that a block has under two names. Blocks are merged key by key.
// Otherwise the second value wins, with a note if the values differ.
func (r *reader) mergeAliases(first, second any, path string) any {
	if a, b := asBlock(first), asBlock(second); a != nil && b != nil {
		for _, key := range slices.Sorted(maps.Keys(b)) {
			a[key] = r.mergeAliases(a[key], b[key], joinPath(path, key))
		}
		return a
	}
	if first != nil && !reflect.DeepEqual(first, second) {
		r.note("%s is set twice, and nats-server may use either value: the test uses the value at %s", path, r.position(path))
	}
	return second
}

// position returns the file and line of the setting at path, or path itself if the setting is not from a file.
func (r *reader) position(path string) string {
	if t := r.tokens[path]; t != nil {
		return fmt.Sprintf("%s:%d", r.copies.originals[t.SourceFile()], t.Line())
	}
	return path
}

func joinPath(path, key string) string { return strings.TrimPrefix(path+"."+key, ".") }

// asBlock returns v if it is a configuration block, and nil otherwise. It does not copy the block.
func asBlock(v any) cluster.Settings {
	b, _ := v.(cluster.Settings)
	return b
}

// asList returns the values of a setting that accepts either one value or a list.
func asList(v any) []any {
	if items, ok := v.([]any); ok || v == nil {
		return items
	}
	return []any{v}
}

// asString returns v if it is a string, and "" otherwise.
func asString(v any) string {
	s, _ := v.(string)
	return s
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
