package settings

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// use says who gives a setting its effect.
type use int

const (
	byValue   use = iota // the daemon, with Value; nats-server would open files for some of these
	forDaemon            // the daemon, with File.Options
	forServer            // the embedded server, with File.Apply
)

// rule says what becomes of a key.
type rule struct {
	use    use
	check  func(value any) error // nil takes all that nats-server takes
	block  keys                  // for a value that is a block
	secret bool
	since  string // the release of nats-server that brought the key; "" if all that the daemon takes have it
}

// keys has the rules of a block. Spaces separate keys, and "|" the spellings of one.
type keys map[string]rule

// find returns the first spelling of a key, or "" for an unknown one.
func (k keys) find(key string) (string, rule) {
	for all, r := range k {
		for one := range strings.FieldsSeq(all) {
			if spellings := strings.Split(one, "|"); slices.Contains(spellings, strings.ToLower(key)) {
				return spellings[0], r
			}
		}
	}
	return "", rule{}
}

func (k keys) spellings() (spellings []string) {
	for all := range k {
		spellings = append(spellings, strings.Fields(strings.ReplaceAll(all, "|", " "))...)
	}
	slices.Sort(spellings)
	return spellings
}

var (
	passed  = rule{use: forServer}
	own     = rule{use: forDaemon}
	boolean = rule{}.with(func(v any) bool { _, ok := v.(bool); return ok }, "want true or false")
	text    = rule{}.with(func(v any) bool { s, _ := v.(string); return s != "" }, "want text in quotes, not empty")
	secret  = rule{use: forDaemon, check: text.check, secret: true}
)

func (r rule) newIn(release string) rule {
	r.since = release
	return r
}

func block(k keys) rule { return rule{block: k} }

// refused takes only the values that say what the daemon does anyway.
func refused(why string, but ...any) rule {
	return rule{}.with(func(v any) bool {
		if s, ok := v.(string); ok {
			v = strings.ToLower(s)
		}
		return slices.Contains(but, v)
	}, why)
}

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

// limit takes a number from least on. 0 and -1 mean the default or no limit.
func (r rule) limit(least int64, why string) rule {
	return r.with(func(v any) bool { n, _ := v.(int64); return n == 0 || n == -1 || least <= n && n <= math.MaxInt32 },
		fmt.Sprintf("want at least %d: %s", least, why))
}

// lasts takes a duration, or a number of seconds, from least on.
func (r rule) lasts(least time.Duration, why string) rule {
	return r.with(func(v any) bool {
		if _, ok := v.(string); !ok {
			v = fmt.Sprint(v, "s")
		}
		d, err := time.ParseDuration(v.(string))
		return err == nil && d >= least
	}, fmt.Sprintf("want at least %s: %s", least, why))
}

// Texts returns the texts of a setting that is a list.
func (f *File) Texts(name string) (all []string) {
	if f.Has(name) {
		all, _ = texts(f.taken[name].Value())
	}
	return all
}

func texts(value any) (all []string, ok bool) {
	list, ok := value.([]any)
	for _, v := range list {
		if t, ok := v.(token); ok {
			v = t.Value()
		}
		s, isText := v.(string)
		all, ok = append(all, s), ok && isText
	}
	return all, ok
}
