package natsconf

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/internal/release"
)

const maxReasons = 10

// located matches a message of nats-server about a line of a text.
var located = regexp.MustCompile(`(?s)^:([0-9]+):[0-9]+: (.*)`)

// check lets nats-server judge the whole configuration, also the parts that the test leaves out.
func (r *reader) check() error {
	e := encoder{spread: true}
	if e.file(r.checkable()); e.err != nil {
		return e.err
	}
	var reasons []string
	again := false
	for _, err := range refusals(e.String()) {
		place, path, reason := r.name(), "", err.Error()
		if m := located.FindStringSubmatch(reason); m != nil {
			line, _ := strconv.Atoi(m[1]) // digits
			path = e.paths[min(max(line, 1), len(e.paths))-1]
			place, reason = r.place(path), m[2]
		}
		isUnknown := strings.HasPrefix(strings.ToLower(reason), "unknown field")
		if t := r.tokens[path]; isUnknown && t != nil && t.IsUsedVariable() && remove(r.settings, "", path) {
			again = true // it defined a variable, in a block that has no schema
			continue
		}
		if r.decides(isUnknown) {
			reasons = append(reasons, place+": "+explained(reason, path))
		}
	}
	if again {
		return r.check()
	}
	if slices.Sort(reasons); len(reasons) > maxReasons {
		reasons = append(reasons[:maxReasons], fmt.Sprintf("and %d more", len(reasons)-maxReasons))
	}
	if len(reasons) > 0 {
		return fmt.Errorf("nats-server refuses %s", strings.Join(slices.Compact(reasons), "; "))
	}
	return nil
}

// decides reports whether a refusal by [Release] holds for the server under test. An earlier release
// knows no more keys, but may check less.
func (r *reader) decides(unknownKey bool) bool {
	if r.Server == "" || r.Server == Release {
		return true
	}
	return unknownKey && semver.IsValid(r.Server) && release.Before(r.Server, Release)
}

var passwordInURL = regexp.MustCompile(`(://[^:/@\s]*:)[^@\s]*@`)

// explained names the setting where nats-server does not, and hides passwords.
func explained(reason, path string) string {
	if strings.HasPrefix(reason, "interface conversion") {
		return fmt.Sprintf("%s has a value of the wrong type (%s)", path, reason)
	}
	return passwordInURL.ReplaceAllString(reason, "${1}xxx@")
}

// remove deletes the key with a path from the value at another one.
func remove(v any, at, path string) bool {
	for key, inner := range block(v) {
		if join(at, key) == path {
			delete(block(v), key)
			return true
		}
		if !strings.HasPrefix(path, join(at, key)) {
			continue
		}
		if remove(inner, join(at, key), path) {
			return true
		}
	}
	all, _ := v.([]any)
	for i, inner := range all {
		if remove(inner, join(at, strconv.Itoa(i)), path) {
			return true
		}
	}
	return false
}

// checkable returns the settings without what only the user's hosts have.
func (r *reader) checkable() cluster.Settings {
	s := block(portable(r.settings, ""))
	if resolver := block(s["resolver"]); block(r.settings["resolver"])["dir"] != nil {
		resolver["dir"] = filepath.Join(r.copies.dir, "jwt") // nats-server creates it
	}
	return s
}

// portable copies the value of a key without certificates and unset variables.
func portable(v any, key string) any {
	switch v := v.(type) {
	case cluster.Settings:
		s := maps.Clone(v)
		if nameIn("tls resolver_tls", key) != "" {
			dropCertificates(s)
		}
		for key, inner := range s {
			if s[key] = portable(inner, key); block(inner) == nil && unsetIn(inner) != "" {
				delete(s, key)
			}
		}
		return s
	case []any:
		all := make([]any, len(v))
		for i := range v {
			all[i] = portable(v[i], key)
		}
		return all
	}
	return v
}

// dropCertificates keeps half of a pair, which nats-server refuses before it opens the file.
func dropCertificates(tls cluster.Settings) {
	var pair []string
	for key := range tls {
		if nameIn("cert_file key_file", key) != "" {
			pair = append(pair, key)
		}
	}
	maps.DeleteFunc(tls, func(key string, _ any) bool {
		return nameIn(certificates, key) != "" || len(pair) > 1 && slices.Contains(pair, key)
	})
}
