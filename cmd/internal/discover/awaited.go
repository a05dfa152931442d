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

// This file is the part of 'chaos init' that handles awaited variables and files: those that a deployment needs but a
// fresh clone lacks, such as .env or a certificate. The experiment refers to them anyway, and the report tells the user
// how to supply them.
//
// To load such a project at all, the Compose reader assumes a value for each missing variable. An assumed
// password must not end up in the experiment. For example, if NATS_PASSWORD is unset, "--pass ${NATS_PASSWORD}"
// keeps its reference, whereas "--port ${PORT}" takes the assumed value.
//
// A provisional draft of the experiment may be replaced by the next 'chaos init'. A blocked draft cannot be loaded
// until the user acts, so it is not validated.

var (
	reference = regexp.MustCompile(`\$\{(\w+)\}`)
	// configVariable captures the name of a $VARIABLE in a nats-server configuration. It also matches comments
	// and quoted strings, without a capture, so that a $ inside them is skipped.
	configVariable = regexp.MustCompile(`(?m)(?:#|^\s*//).*|"[^"\n]*"|[\s:=\[,]\$([A-Za-z_]\w*)`)
	loginFlag      = regexp.MustCompile(`^--?(user|pass|auth)$`)
)

// unsetVariables describes the variables of a server's container that have no value yet. The zero value has none.
type unsetVariables struct {
	env   map[string]string // the environment, with ${NAME} kept for each awaited variable
	files []string          // the container's env_files that do not exist
	// assumedValue returns the value that the Compose reader assumed for a variable, and whether a real value is lacking.
	assumedValue func(name string) (value string, lacking bool)
}

// lacks reports whether the project has no real value for the variable.
func (a unsetVariables) lacks(name string) bool {
	if a.assumedValue == nil {
		return false
	}
	_, lacking := a.assumedValue(name)
	return lacking
}

// restoreReferences gives the server s the command of spec, in which awaited variables still appear as ${NAME},
// and records spec's environment in s.unsetVars.
func (p *project) restoreReferences(s *service, spec types.ServiceConfig) error {
	image, err := imageOf(spec)
	if err != nil {
		return err
	}
	written := newService(p.Project, spec, image)
	s.command = written.command
	s.unsetVars = unsetVariables{env: written.env, assumedValue: p.source.Assumed}
	s.unsetVars.files = slices.DeleteFunc(envFilesOf(spec), exists)
	// A value that is empty only because its variable is awaited counts as not set.
	maps.DeleteFunc(s.env, func(name, value string) bool { return value == "" && written.env[name] != "" })
	return nil
}

// expandVariable returns what the container's shell would substitute for $name. The result is ${name} if the variable
// is awaited or could come from a missing env_file.
func (c container) expandVariable(name string) string {
	if value, ok := c.unsetVars.env[name]; ok {
		return value
	}
	if c.unsetVars.lacks(name) || len(c.unsetVars.files) > 0 {
		return "${" + name + "}"
	}
	return c.env[name]
}

// substituteAssumed replaces the references in args with assumed values, except in --user, --pass and --auth.
// The other flags shape the experiment, so they need values now. A variable that expands to flags is split into
// words.
func (c container) substituteAssumed(args []string) (known []string) {
	if c.unsetVars.assumedValue == nil {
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
			if value, lacking := c.unsetVars.assumedValue(name); lacking {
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

// withoutEmpty drops empty arguments, such as an unset variable for optional flags leaves behind. The empty
// value of a login flag is kept, or the flag would consume the next argument.
func withoutEmpty(args []string) (kept []string) {
	for i, word := range args {
		if word != "" || i > 0 && loginFlag.MatchString(args[i-1]) {
			kept = append(kept, word)
		}
	}
	return kept
}

// referToUnsetVars replaces the assumed values in the environment of s with references, and records which file
// must define each referenced variable. c is the service that s came from.
func (d *Draft) referToUnsetVars(p *project, s *server, c service) {
	for _, name := range slices.AppendSeq(s.configVariables(), maps.Keys(s.env)) {
		if value, given := c.unsetVars.env[name]; given {
			s.env[name] = value
		} else if len(c.unsetVars.files) > 0 {
			s.env[name] = "${" + name + "}"
		}
	}
	text := strings.Join(slices.AppendSeq(slices.Clone(s.args), maps.Values(s.env)), " ")
	for _, m := range reference.FindAllStringSubmatch(text, -1) {
		name := m[1]
		files := c.unsetVars.files
		// Compose itself substitutes such a variable, so it must be in .env and not in an env_file.
		if c.unsetVars.lacks(name) || c.unsetVars.env[name] == m[0] {
			files = []string{p.dotEnv}
		}
		for _, file := range files {
			d.secrets.addUnsetVariable(name, file)
			d.unloadable = true
		}
	}
}

// configVariables returns the variables that the server's configuration uses but does not define, and therefore
// takes from the environment.
func (s *server) configVariables() (names []string) {
	var all []byte
	for _, file := range append(s.parsed.Includes, s.config) {
		text, _ := spelling.ReadFile(file, maxFileBytes) // an unreadable file uses no variables
		all = append(append(all, text...), '\n')
	}
	for _, m := range configVariable.FindAllSubmatch(all, -1) {
		if name := string(m[1]); name != "" && !regexp.MustCompile(`(?m)^\s*`+name+`\s*[:={]`).Match(all) {
			names = append(names, name)
		}
	}
	return names
}

// noteMissingVariables adds one to-do note for each env file that the test needs and that is missing or incomplete.
// If a missing value does not affect the test, the draft only becomes provisional.
func (d *Draft) noteMissingVariables(p *project) {
	keys := d.application.Compose                   // nil unless the experiment starts services of the Compose project
	wanted := maps.Clone(d.secrets.unsetVarsByFile) // variable names, keyed by the file that must define them
	want := func(file string, names ...string) { wanted[file] = append(wanted[file], names...) }
	for _, s := range p.startedServices(keys) {
		for _, file := range envFilesOf(s.spec) {
			if slices.Contains(p.missingEnvFiles, file) {
				want(file)
			}
		}
	}
	if keys != nil && p.needsValues {
		want(p.dotEnv, p.assumedVars...) // the required variables that got an assumed value
		d.unloadable = true
	}
	// The variables in p.unsetVars have neither a value nor a default. Sample returns the project's template for a missing
	// env file, or "".
	if keys != nil && len(p.unsetVars) > 0 && p.source.Sample(p.dotEnv) != "" {
		want(p.dotEnv)
	}
	_, wantsDotEnv := wanted[p.dotEnv]
	if len(p.unsetVars) > 0 && !wantsDotEnv {
		d.note(NotFound, "values for %s in %s: they are empty; if you set them, run 'chaos init' again",
			listNames(p.unsetVars), p.dotEnv)
		d.provisional = true
	} else if p.source.Sample(p.dotEnv) != "" && !wantsDotEnv {
		d.note(NotFound, "%s: the defaults apply; if you create it, run 'chaos init' again", p.dotEnv)
		d.provisional = true
	}
	for _, file := range slices.Sorted(maps.Keys(wanted)) {
		d.noteMissingInput("%s", p.source.Advice(file, slices.Compact(slices.Sorted(slices.Values(wanted[file])))))
	}
}

// noteMissingFile asks the user to create a file that the experiment refers to, unless the file exists.
func (d *Draft) noteMissingFile(file string) {
	if isFile(file) {
		return
	}
	d.noteMissingInput("%s is missing: create it, as you do before you start the server", file)
	d.unloadable = true
}

// noteMissingInput records something that the user must add to the sources. The addition may change what is discovered,
// so the draft becomes provisional.
func (d *Draft) noteMissingInput(format string, args ...any) {
	d.missingInputs = withNote(d.missingInputs, ToDo, fmt.Sprintf(format, args...))
	d.provisional = true
}
