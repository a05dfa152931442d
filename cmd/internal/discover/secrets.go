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

var (
	// secretWord matches the names of variables, flags and settings that hold secrets.
	secretWord = regexp.MustCompile(`(?i)pass|pwd|_pw\b|secret|token|key|auth|seed|jwt|cred|dsn`)
	// urlSecret matches the password or the token of a URL as its second group.
	urlSecret = regexp.MustCompile(`(://(?:[^/:@\s]*:)?)([^/\s,]+)@`)
	bareName  = regexp.MustCompile(`(?m)^\w+[ \t]*$`) // an experiment skips such a line
	notWord   = regexp.MustCompile(`\W+`)
)

// secrets keeps passwords out of an experiment. It refers to them in the user's .env files, and
// copies only those that no such file has.
type secrets struct {
	offered []envFile
	used    []string            // of offered; earlier ones win
	values  map[string]string   // of all variables that the experiment can refer to
	awaited map[string][]string // the variables that have no value yet, by the files that will have them
	copies  string              // the content of a new .env file
}

type envFile struct {
	path   string
	values map[string]string
}

// offer adds a user's file, unless an experiment could not read it.
func (s *secrets) offer(path string, text []byte) {
	values, err := godotenv.UnmarshalBytes(text)
	if err != nil {
		values, err = godotenv.UnmarshalBytes(bareName.ReplaceAll(text, nil))
	}
	if err == nil {
		s.offered = append(s.offered, envFile{path, values})
	}
}

// await lets the experiment refer to a variable that a file does not have yet.
func (s *secrets) await(name, path string) {
	s.awaited[path] = append(s.awaited[path], name)
	file := envFile{path: path, values: map[string]string{}}
	if at := slices.IndexFunc(s.offered, func(f envFile) bool { return f.path == path }); at >= 0 {
		file = s.offered[at]
	}
	s.use(file)
}

func (s *secrets) awaits(value string) bool {
	names := slices.Concat(slices.Collect(maps.Values(s.awaited))...)
	return slices.ContainsFunc(names, func(name string) bool { return strings.Contains(value, "${"+name+"}") })
}

// hide returns the value of a variable or a flag, with references in place of its secrets.
func (s *secrets) hide(name, value string) string {
	switch {
	case value == "" || value == "true" || value == "false":
		return value
	case s.awaits(value):
	case secretWord.MatchString(name) || secretWord.MatchString(value) && strings.Contains(value, "="),
		slices.ContainsFunc(s.offered, func(f envFile) bool { return f.values[name] == value }):
		return s.refer(name, value)
	}
	return urlSecret.ReplaceAllStringFunc(value, func(login string) string {
		m := urlSecret.FindStringSubmatch(login)
		if s.awaits(m[2]) {
			return login
		}
		return m[1] + s.refer("password", m[2]) + "@"
	})
}

// hideArgs hides the secrets of a command line, as in --pass x or --pass=x.
func (s *secrets) hideArgs(args []string) (hidden []string) {
	flag := ""
	for _, word := range args {
		switch name, value, joined := strings.Cut(word, "="); {
		case !strings.HasPrefix(word, "-"):
			word, flag = s.hide(flag, word), ""
		case joined:
			word, flag = name+"="+s.hide(name, value), ""
		case word != "--tlskey": // a path
			flag = word
		}
		hidden = append(hidden, word)
	}
	return hidden
}

func (s *secrets) refer(name, value string) string {
	for _, f := range s.offered {
		for _, key := range append([]string{name}, slices.Sorted(maps.Keys(f.values))...) {
			if known, taken := s.values[key]; f.values[key] == value && (!taken || known == value) &&
				!notWord.MatchString(key) {
				s.use(f)
				return "${" + key + "}"
			}
		}
	}
	stem := "CHAOS_" + variableName(strings.TrimLeft(name, "-"))
	key := stem
	for i := 2; s.values[key] != "" && s.values[key] != value; i++ {
		key = fmt.Sprintf("%s_%d", stem, i)
	}
	if s.values[key] == "" {
		s.values[key], s.copies = value, s.copies+envLine(key, value)
	}
	return "${" + key + "}"
}

func (s *secrets) use(f envFile) {
	if !slices.Contains(s.used, f.path) {
		values := maps.Clone(f.values)
		maps.Copy(values, s.values)
		s.used, s.values = append(s.used, f.path), values
	}
}

// envLine quotes a value in the first way that reads back unchanged.
func envLine(key, value string) (line string) {
	escaped, _ := godotenv.Marshal(map[string]string{key: value}) // it has no errors
	for _, line = range []string{key + "='" + value + "'", key + "=" + value, escaped} {
		if read, err := godotenv.Unmarshal(line); err == nil && read[key] == value {
			break
		}
	}
	return line + "\n"
}

func variableName(name string) string { return strings.ToUpper(notWord.ReplaceAllString(name, "_")) }

// hideEnv leaves out the secrets that a run inherits, and hides the others.
func (d *Draft) hideEnv(env map[string]string) map[string]string {
	hidden := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if value := env[name]; value != "" && value == os.Getenv(name) && secretWord.MatchString(name) {
			d.note(LeftOut, "the value of %s: a run takes it from your environment", name)
		} else {
			hidden[name] = d.secrets.hide(name, value)
		}
	}
	return hidden
}
