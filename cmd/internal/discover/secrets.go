package discover

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/joho/godotenv"
)

// This file keeps secrets out of the experiment, the file that 'chaos init' writes, so that the user can commit it.
// Secrets are recognised heuristically, by name or by their position in a URL, and replaced with ${NAME}.
//
// For example, "--pass s3cret" becomes "--pass ${NATS_PASSWORD}" if the user's .env defines NATS_PASSWORD with
// that value. Otherwise it becomes "--pass ${CHAOS_PASS}", and the value is copied to secrets.env in the
// support directory, which only its owner can read and git ignores.

var (
	// secretWord matches the names of variables, flags and settings that hold secrets.
	secretWord = regexp.MustCompile(`(?i)pass|pwd|_pw\b|secret|token|key|auth|seed|jwt|cred|dsn`)
	// urlSecret matches the password or the token of a URL as its second group.
	urlSecret = regexp.MustCompile(`(://(?:[^/:@\s]*:)?)([^/\s,]+)@`)
	bareName  = regexp.MustCompile(`(?m)^\w+[ \t]*$`) // a name without a value, which a run also skips
	notWord   = regexp.MustCompile(`\W+`)
)

// secrets tracks the env files and variables that the experiment refers to.
type secrets struct {
	userFiles       []envFile           // the user's env files, whose variables the experiment may refer to
	usedFiles       []string            // paths of the files that the experiment loads; earlier ones take precedence
	values          map[string]string   // every variable that the experiment can refer to
	unsetVarsByFile map[string][]string // variables without a value yet, keyed by the file that must define them
	newEnvFile      string              // the content of secrets.env
}

type envFile struct {
	path   string
	values map[string]string
}

// addUserEnvFile makes one of the user's env files available for references, unless the file cannot be parsed.
func (s *secrets) addUserEnvFile(path string, text []byte) {
	values, err := godotenv.UnmarshalBytes(text)
	if err != nil {
		values, err = godotenv.UnmarshalBytes(bareName.ReplaceAll(text, nil))
	}
	if err == nil {
		s.userFiles = append(s.userFiles, envFile{path: path, values: values})
	}
}

// addUnsetVariable lets the experiment refer to a variable that a file does not have yet.
func (s *secrets) addUnsetVariable(name, path string) {
	s.unsetVarsByFile[path] = append(s.unsetVarsByFile[path], name)
	file := envFile{path: path, values: map[string]string{}}
	if at := slices.IndexFunc(s.userFiles, func(f envFile) bool { return f.path == path }); at >= 0 {
		file = s.userFiles[at]
	}
	s.use(file)
}

// refersToUnset reports whether value contains a reference to a variable that has no value yet.
func (s *secrets) refersToUnset(value string) bool {
	names := slices.Concat(slices.Collect(maps.Values(s.unsetVarsByFile))...)
	return slices.ContainsFunc(names, func(name string) bool { return strings.Contains(value, "${"+name+"}") })
}

// replaceSecrets returns the value of the variable or flag name with its secrets replaced by references. The whole
// value is replaced if it looks secret or comes from an env file; otherwise only credentials in URLs are.
func (s *secrets) replaceSecrets(name, value string) string {
	switch {
	case value == "" || value == "true" || value == "false":
		return value
	case s.refersToUnset(value): // keep the reference, and hide only credentials in URLs
	case looksSecret(name, value), s.isInUserFile(name, value):
		return s.referenceFor(name, value)
	}
	return urlSecret.ReplaceAllStringFunc(value, func(login string) string {
		m := urlSecret.FindStringSubmatch(login)
		if s.refersToUnset(m[2]) {
			return login
		}
		return m[1] + s.referenceFor("password", m[2]) + "@"
	})
}

// looksSecret reports whether the name suggests a secret, or the value has a part such as "password=x".
func looksSecret(name, value string) bool {
	return secretWord.MatchString(name) || secretWord.MatchString(value) && strings.Contains(value, "=")
}

func (s *secrets) isInUserFile(name, value string) bool {
	return slices.ContainsFunc(s.userFiles, func(f envFile) bool { return f.values[name] == value })
}

// hideArgs hides the secrets of a command line, as in --pass x or --pass=x. Every nats-server flag with a secret
// takes a value, so the next word is the secret even if it begins with a dash.
//
// A value can look like a flag, as in "--user -token-svc --pass x", and only a list of every release's flags could tell
// them apart. Therefore every word that looks like a secret flag hides the next word, even if it is hidden itself.
// Hiding too much is harmless, because a reference expands to the same word.
func (s *secrets) hideArgs(args []string) (hidden []string) {
	flag := "" // the flag that the word may be the value of
	for _, word := range args {
		name, value, joined := strings.Cut(word, "=")
		switch {
		case secretWord.MatchString(flag) || !strings.HasPrefix(word, "-"):
			hidden = append(hidden, s.replaceSecrets(flag, word))
		case joined:
			hidden = append(hidden, name+"="+s.replaceSecrets(name, value))
		default:
			hidden = append(hidden, word)
		}
		flag = flagForNextWord(flag, word)
	}
	return hidden
}

// flagForNextWord returns the flag that the word after word may be the value of, or "". flag is the result for the
// previous word.
func flagForNextWord(flag, word string) string {
	mayTakeValue := strings.HasPrefix(word, "-") && !strings.Contains(word, "=")
	wordMayBeSecret := secretWord.MatchString(flag)
	switch {
	case !mayTakeValue || word == "--tlskey": // the value of --tlskey is a path, although the name contains "key"
		return ""
	case !wordMayBeSecret:
		return word
	case secretWord.MatchString(word):
		return "secret" // the flag becomes part of a variable's name, which must not reveal the word
	}
	return ""
}

// referenceFor returns a ${NAME} reference that expands to value. It prefers a variable from the user's env files that
// no file in use shadows with another value, and otherwise defines a new variable in secrets.env.
func (s *secrets) referenceFor(name, value string) string {
	for _, f := range s.userFiles {
		// Try the variable of the same name first, and then any variable that has the value.
		for _, key := range append([]string{name}, slices.Sorted(maps.Keys(f.values))...) {
			known, taken := s.values[key]
			shadowed := taken && known != value
			if f.values[key] == value && !shadowed && !notWord.MatchString(key) {
				s.use(f)
				return "${" + key + "}"
			}
		}
	}
	return "${" + s.defineVariable(name, value) + "}"
}

// defineVariable returns the name of a variable such as CHAOS_PASS that has the value, and adds it to secrets.env if
// it is new.
func (s *secrets) defineVariable(name, value string) string {
	stem := "CHAOS_" + variableName(strings.TrimLeft(name, "-"))
	key := stem
	for i := 2; s.values[key] != "" && s.values[key] != value; i++ {
		key = fmt.Sprintf("%s_%d", stem, i)
	}
	if s.values[key] == "" {
		s.values[key] = value
		s.newEnvFile += envLine(key, value)
	}
	return key
}

// use makes the experiment load f. Variables that are already defined keep their values.
func (s *secrets) use(f envFile) {
	if !slices.Contains(s.usedFiles, f.path) {
		values := maps.Clone(f.values)
		maps.Copy(values, s.values)
		s.usedFiles = append(s.usedFiles, f.path)
		s.values = values
	}
}

// envLine returns a line of an env file, using the first quoting style that parses back to value.
func envLine(key, value string) (line string) {
	escaped, _ := godotenv.Marshal(map[string]string{key: value}) // never fails
	for _, line = range []string{key + "='" + value + "'", key + "=" + value, escaped} {
		if read, err := godotenv.Unmarshal(line); err == nil && read[key] == value {
			break
		}
	}
	return line + "\n"
}

func variableName(name string) string { return strings.ToUpper(notWord.ReplaceAllString(name, "_")) }

// hideEnv returns env with its secrets replaced by references. A secret that comes from the current environment
// is omitted, because a run inherits it.
func (d *Draft) hideEnv(env map[string]string) map[string]string {
	hidden := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if value := env[name]; value != "" && value == os.Getenv(name) && secretWord.MatchString(name) {
			d.note(LeftOut, "the value of %s: 'chaos run' takes it from your environment", name)
		} else {
			hidden[name] = d.secrets.replaceSecrets(name, value)
		}
	}
	return hidden
}
