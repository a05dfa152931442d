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

	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/cluster"
)

// This file validates a configuration with nats-server's own code. The parsed settings are encoded again with one
// value per line, so that the line number in a nats-server error identifies a setting, which in turn identifies a
// line in the user's files.
//
// A path names a setting by its keys and list indexes, as in "authorization.users.0".

// maxValidationErrors limits how many validation errors are reported.
const maxValidationErrors = 10

// errorWithPosition matches a nats-server error that starts with a position. It captures the line and the message.
var errorWithPosition = regexp.MustCompile(`(?s)^:([0-9]+):[0-9]+: (.*)`)

// validate checks the whole configuration, including the settings that nodes under test do not get.
func (r *reader) validate() error {
	e := encoder{linePerValue: true}
	e.writeFile(r.settingsToValidate())
	if e.err != nil {
		return e.err
	}
	var reasons []string
	retry := false
	for _, err := range validationErrors(e.String()) {
		place, path, reason := r.name(), "", err.Error()
		if m := errorWithPosition.FindStringSubmatch(reason); m != nil {
			line, _ := strconv.Atoi(m[1])          // the pattern matches only digits
			line = min(max(line, 1), len(e.paths)) // keep it within the encoded text
			path = e.paths[line-1]
			place, reason = r.position(path), m[2]
		}
		isUnknown := strings.HasPrefix(strings.ToLower(reason), "unknown field")
		// A key that the file refers to as $KEY defines a variable. Our encoding has lost the reference, so nats-server
		// takes the key for an unknown setting. Delete it, and validate again.
		if t := r.tokens[path]; isUnknown && t != nil && t.IsUsedVariable() && deleteSetting(r.settings, "", path) {
			retry = true
			continue
		}
		if r.appliesToServer(isUnknown) {
			reasons = append(reasons, place+": "+clarifyError(reason, path))
		}
	}
	if retry {
		return r.validate()
	}
	slices.Sort(reasons)
	if len(reasons) > maxValidationErrors {
		reasons = append(reasons[:maxValidationErrors], fmt.Sprintf("and %d more", len(reasons)-maxValidationErrors))
	}
	if len(reasons) > 0 {
		return fmt.Errorf("nats-server refuses %s", strings.Join(slices.Compact(reasons), "; "))
	}
	return nil
}

// appliesToServer reports whether a validation error from [Release], the linked nats-server, also holds for the
// server under test. For another version, only an unknown key in an earlier release is certain: an earlier release
// knows no additional keys, but may validate less.
func (r *reader) appliesToServer(unknownKey bool) bool {
	if r.Server == "" || r.Server == Release { // the release under test is the linked one
		return true
	}
	return unknownKey && semver.IsValid(r.Server) && release.Before(r.Server, Release)
}

var passwordInURL = regexp.MustCompile(`(://[^:/@\s]*:)[^@\s]*@`)

// clarifyError adds the setting's path to a type error, for which nats-server gives none, and masks passwords in
// URLs.
func clarifyError(reason, path string) string {
	if strings.HasPrefix(reason, "interface conversion") {
		return fmt.Sprintf("%s has a value of the wrong type (%s)", path, reason)
	}
	return passwordInURL.ReplaceAllString(reason, "${1}xxx@")
}

// deleteSetting deletes the setting at path from v, and reports whether it was found. prefix is the path of v
// itself.
func deleteSetting(v any, prefix, path string) bool {
	for key, inner := range asBlock(v) {
		if joinPath(prefix, key) == path {
			delete(asBlock(v), key)
			return true
		}
		if !strings.HasPrefix(path, joinPath(prefix, key)) {
			continue
		}
		if deleteSetting(inner, joinPath(prefix, key), path) {
			return true
		}
	}
	items, _ := v.([]any)
	for i, inner := range items {
		if deleteSetting(inner, joinPath(prefix, strconv.Itoa(i)), path) {
			return true
		}
	}
	return false
}

// settingsToValidate returns a copy of the settings that can be validated on this machine, without the files and
// variables that exist only on the user's hosts.
func (r *reader) settingsToValidate() cluster.Settings {
	s := asBlock(withoutHostSettings(r.settings, ""))
	if resolver := asBlock(s["resolver"]); asBlock(r.settings["resolver"])["dir"] != nil {
		resolver["dir"] = filepath.Join(r.copies.dir, "jwt") // validation creates this directory
	}
	return s
}

// withoutHostSettings returns a deep copy of v, the value of key, without certificates and without settings that
// refer to an unset variable.
func withoutHostSettings(v any, key string) any {
	switch v := v.(type) {
	case cluster.Settings:
		s := maps.Clone(v)
		if canonicalName("tls resolver_tls", key) != "" { // key is one of these two, in any case
			dropCertificates(s)
		}
		for key, inner := range s {
			s[key] = withoutHostSettings(inner, key)
			if asBlock(inner) == nil && firstUnsetVariable(inner) != "" {
				delete(s, key)
			}
		}
		return s
	case []any:
		items := make([]any, len(v))
		for i := range v {
			items[i] = withoutHostSettings(v[i], key)
		}
		return items
	}
	return v
}

// dropCertificates removes the certificate settings from a tls block. It keeps a cert_file that has no key_file,
// and the reverse, because nats-server reports that mistake before it opens the file.
func dropCertificates(tls cluster.Settings) {
	var pair []string
	for key := range tls {
		if canonicalName("cert_file key_file", key) != "" {
			pair = append(pair, key)
		}
	}
	maps.DeleteFunc(tls, func(key string, _ any) bool {
		return canonicalName(certificateKeys, key) != "" || len(pair) > 1 && slices.Contains(pair, key)
	})
}
