package settings

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// This file defines the vocabulary of the tables in keys.go, which have a rule for every key of nats-server's
// configuration file. A rule starts from one of the variables below, and a method such as minLimit sets its check,
// replacing any earlier check. For example, serverSetting.minLimit(16, why) is a setting for the embedded server that
// must be at least 16, unless it is 0 or -1.

// A use says which component acts on a setting, and how it gets the value. A rule that names no use has byValue.
type use int

const (
	byValue   use = iota // the daemon, through Value; bypasses nats-server, which would open files for some keys
	forDaemon            // the daemon, through File.Options
	forServer            // the embedded server, through File.Apply
)

// A rule says how a key is validated and used.
type rule struct {
	use    use
	check  func(value any) error // nil accepts whatever nats-server accepts
	block  keys                  // the nested keys, if the value is a block
	secret bool
	since  string // the nats-server release that added the key; "" if all supported releases have it
}

// keys holds the rules of a block. In a map key, spaces separate settings and "|" separates the aliases of one
// setting.
type keys map[string]rule

// find returns a key's canonical name, which is its first alias, and its rule. The name is "" for an unknown key.
func (k keys) find(key string) (string, rule) {
	for group, r := range k {
		for aliases := range strings.FieldsSeq(group) {
			if spellings := strings.Split(aliases, "|"); slices.Contains(spellings, strings.ToLower(key)) {
				return spellings[0], r
			}
		}
	}
	return "", rule{}
}

// spellings returns all aliases of all keys, sorted.
func (k keys) spellings() (spellings []string) {
	for all := range k {
		spellings = append(spellings, strings.Fields(strings.ReplaceAll(all, "|", " "))...)
	}
	slices.Sort(spellings)
	return spellings
}

var (
	serverSetting = rule{use: forServer}
	daemonSetting = rule{use: forDaemon}
	boolean       = rule{}.with(func(v any) bool { _, ok := v.(bool); return ok }, "want true or false")
	text          = rule{}.with(func(v any) bool { s, _ := v.(string); return s != "" }, "want text in quotes, not empty")
	secret        = rule{use: forDaemon, check: text.check, secret: true}
)

func (r rule) newIn(release string) rule {
	r.since = release
	return r
}

func block(k keys) rule { return rule{block: k} }

// refused returns a rule that rejects a key with the given reason. The allowed values are exceptions that only state
// what the daemon does anyway. Allowed strings must be in lower case.
func refused(why string, allowed ...any) rule {
	return rule{}.with(func(v any) bool {
		if s, ok := v.(string); ok {
			v = strings.ToLower(s)
		}
		return slices.Contains(allowed, v)
	}, why)
}

// with returns r with a check that fails with the given reason unless ok accepts the value.
func (r rule) with(ok func(value any) bool, why string) rule {
	r.check = func(v any) error {
		if ok(v) {
			return nil
		}
		return errors.New(why)
	}
	return r
}

func (r rule) between(least, most int64, why string) rule {
	return r.with(func(v any) bool { n, _ := v.(int64); return least <= n && n <= most }, why)
}

// minLimit accepts a number that is not below least. It also accepts 0 and -1, which mean the default or no limit.
func (r rule) minLimit(least int64, why string) rule {
	return r.with(func(v any) bool {
		n, _ := v.(int64)
		isDefault := n == 0 || n == -1
		return isDefault || least <= n && n <= math.MaxInt32
	}, fmt.Sprintf("want at least %d: %s", least, why))
}

// minDuration accepts a duration, or a number of seconds, that is not below least.
func (r rule) minDuration(least time.Duration, why string) rule {
	return r.with(func(v any) bool {
		if _, ok := v.(string); !ok {
			v = fmt.Sprint(v, "s")
		}
		d, err := time.ParseDuration(v.(string))
		return err == nil && d >= least
	}, fmt.Sprintf("want at least %s: %s", least, why))
}

// Texts returns the strings of a list setting, or nil if the setting is absent.
func (f *File) Texts(name string) (all []string) {
	if f.Has(name) {
		all, _ = texts(f.accepted[name].Value())
	}
	return all
}

// texts converts a parsed list to strings. ok is false if value is not a list of strings.
func texts(value any) (all []string, ok bool) {
	list, ok := value.([]any)
	for _, v := range list {
		if t, ok := v.(token); ok {
			v = t.Value()
		}
		s, isText := v.(string)
		all = append(all, s)
		ok = ok && isText
	}
	return all, ok
}
