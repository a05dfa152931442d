package discover

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/sut/spelling"
)

// This file handles what a fresh clone lacks. The experiment refers to it, and the report says how to get it.

var (
	reference = regexp.MustCompile(`\$\{(\w+)\}`)
	// configVariable matches a comment, a string, or a variable in a configuration of nats-server.
	configVariable = regexp.MustCompile(`(?m)(?:#|^\s*//).*|"[^"\n]*"|[\s:=\[,]\$([A-Za-z_]\w*)`)
	loginFlag      = regexp.MustCompile(`^--?(user|pass|auth)$`)
)

// awaited is what a server's container gets from variables that have no value yet. The zero value awaits nothing.
type awaited struct {
	env     map[string]string // with ${NAME} for each
	files   []string          // its missing env_files
	assumed func(name string) (value string, lacking bool)
}

func (a awaited) lacks(name string) bool {
	if a.assumed == nil {
		return false
	}
	_, lacking := a.assumed(name)
	return lacking
}

// awaitValues gives a server its command and its variables as they are written, with references.
func (p *project) awaitValues(s *service, spec types.ServiceConfig) error {
	image, err := imageOf(spec)
	if err != nil {
		return err
	}
	written := newService(p.Project, spec, image)
	s.command, s.awaited = written.command, awaited{env: written.env, assumed: p.source.Assumed}
	s.awaited.files = slices.DeleteFunc(envFilesOf(spec), exists)
	maps.DeleteFunc(s.env, func(name, value string) bool { return value == "" && written.env[name] != "" })
	return nil
}

// variable returns what the container's shell has for a name.
func (c container) variable(name string) string {
	if value, ok := c.awaited.env[name]; ok {
		return value
	}
	if c.awaited.lacks(name) || len(c.awaited.files) > 0 {
		return "${" + name + "}"
	}
	return c.env[name]
}

// assume keeps the references of the login. The other flags decide what the experiment is, so they need values now.
func (c container) assume(args []string) (known []string) {
	if c.awaited.assumed == nil {
		return args
	}
	for i, word := range args {
		flag, _, _ := strings.Cut(word, "=")
		if loginFlag.MatchString(flag) || i > 0 && loginFlag.MatchString(args[i-1]) {
			known = append(known, word)
			continue
		}
		value := reference.ReplaceAllStringFunc(word, func(ref string) string {
			name := strings.Trim(ref, "${}")
			if value, lacking := c.awaited.assumed(name); lacking {
				return value
			}
			return c.env[name]
		})
		if value != word && strings.HasPrefix(value, "-") {
			known = append(known, strings.Fields(value)...)
		} else {
			known = append(known, value)
		}
	}
	return known
}

// withoutEmpty removes what is left of variables that may have further flags.
func withoutEmpty(args []string) (kept []string) {
	for i, word := range args {
		if word != "" || i > 0 && loginFlag.MatchString(args[i-1]) {
			kept = append(kept, word)
		}
	}
	return kept
}

// referToAwaited replaces the assumed values of a server by references.
func (d *Draft) referToAwaited(p *project, s *server, c service) {
	for _, name := range slices.AppendSeq(s.configVariables(), maps.Keys(s.env)) {
		if value, given := c.awaited.env[name]; given {
			s.env[name] = value
		} else if len(c.awaited.files) > 0 {
			s.env[name] = "${" + name + "}"
		}
	}
	text := strings.Join(slices.AppendSeq(slices.Clone(s.args), maps.Values(s.env)), " ")
	for _, m := range reference.FindAllStringSubmatch(text, -1) {
		name, files := m[1], c.awaited.files
		if c.awaited.lacks(name) || c.awaited.env[name] == m[0] {
			files = []string{p.dotEnv}
		}
		for _, file := range files {
			d.secrets.await(name, file)
			d.blocked = true
		}
	}
}

// configVariables lists those that the configuration takes from the environment.
func (s *server) configVariables() (names []string) {
	var all []byte
	for _, file := range append(s.parsed.Includes, s.config) {
		text, _ := spelling.ReadFile(file, maxFileBytes) // without it no variable is needed
		all = append(append(all, text...), '\n')
	}
	for _, m := range configVariable.FindAllSubmatch(all, -1) {
		if name := string(m[1]); name != "" && !regexp.MustCompile(`(?m)^\s*`+name+`\s*[:={]`).Match(all) {
			names = append(names, name)
		}
	}
	return names
}

// awaitVariables gives one piece of advice for each file of variables that the test needs.
func (d *Draft) awaitVariables(p *project) {
	keys := d.application.Compose
	wanted := maps.Clone(d.secrets.awaited) // the names, by their files
	want := func(file string, names ...string) { wanted[file] = append(wanted[file], names...) }
	for _, s := range p.started(keys) {
		for _, file := range envFilesOf(s.spec) {
			if slices.Contains(p.missing, file) {
				want(file)
			}
		}
	}
	if keys != nil && p.needsValues {
		want(p.dotEnv, p.stoodIn...)
		d.blocked = true
	}
	if keys != nil && len(p.unset) > 0 && p.source.Sample(p.dotEnv) != "" {
		want(p.dotEnv)
	}
	_, wantsDotEnv := wanted[p.dotEnv]
	if len(p.unset) > 0 && !wantsDotEnv {
		d.note(NotFound, "values for %s in %s: they are empty; if you set them, run 'chaos init' again",
			some(p.unset), p.dotEnv)
		d.provisional = true
	} else if p.source.Sample(p.dotEnv) != "" && !wantsDotEnv {
		d.note(NotFound, "%s: the defaults apply; if you create it, run 'chaos init' again", p.dotEnv)
		d.provisional = true
	}
	for _, file := range slices.Sorted(maps.Keys(wanted)) {
		d.await("%s", p.source.Advice(file, slices.Compact(slices.Sorted(slices.Values(wanted[file])))))
	}
}

// awaitFile asks for a file that the experiment names, unless it is there.
func (d *Draft) awaitFile(file string) {
	if isFile(file) {
		return
	}
	d.await("%s is missing: create it, as you do before you start the server", file)
	d.blocked = true
}

// await notes what the user must add to the sources. With it they may read differently.
func (d *Draft) await(format string, args ...any) {
	d.awaited, d.provisional = withNote(d.awaited, ToDo, fmt.Sprintf(format, args...)), true
}
