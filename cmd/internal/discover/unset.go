package discover

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file is the part of 'chaos init' that handles unset variables and missing files: what a deployment needs but a
// fresh clone lacks, such as .env or a certificate. The experiment refers to them anyway, and the report tells the user
// how to supply them.
//
// To load such a project at all, the Compose reader assumes a value for each unset variable, for example from
// .env.example. An assumed password must not end up in the experiment, where it would stay after the user has set the
// real one. So the project is loaded a second time with the references kept, and each use takes one of the two forms:
//
//	Compose file              with assumed values   in the experiment
//	--pass ${NATS_PASSWORD}   --pass change-me      the reference, which a run resolves
//	--port ${PORT}            --port 4333           the assumed value, because the port is needed now
//
// Two flags of the Draft record the consequences. If provisional is set, the next 'chaos init' may replace the
// experiment. If unloadable is set, the experiment cannot be loaded until the user acts, so it is not validated.

var (
	reference = regexp.MustCompile(`\$\{(\w+)\}`)
	// configVariable captures the name of a $VARIABLE in a nats-server configuration. It also matches comments
	// and quoted strings, without a capture, so that a $ inside them is skipped.
	configVariable = regexp.MustCompile(`(?m)(?:#|^\s*//).*|"[^"\n]*"|[\s:=\[,]\$([A-Za-z_]\w*)`)
	loginFlag      = regexp.MustCompile(`^--?(user|pass|auth)$`)
)

// unsetVariables describes the variables of a server's container that have no value yet. The zero value has none.
type unsetVariables struct {
	envWithRefs     map[string]string // the container's environment, with ${NAME} kept for each unset variable
	missingEnvFiles []string          // the container's env_files that do not exist
	// assumedValue returns the value that the Compose reader assumed for a variable, and whether the variable is unset.
	assumedValue func(name string) (value string, unset bool)
}

// contains reports whether the project has no real value for the variable.
func (u unsetVariables) contains(name string) bool {
	if u.assumedValue == nil {
		return false
	}
	_, unset := u.assumedValue(name)
	return unset
}

// restoreReferences gives the server s the command of spec, in which unset variables still appear as ${NAME},
// and records spec's environment in s.unsetVars.
func (p *project) restoreReferences(s *service, spec types.ServiceConfig) {
	withRefs := newService(p.Project, spec, s.fromImage)
	s.command = withRefs.command
	s.unsetVars = unsetVariables{envWithRefs: withRefs.env, assumedValue: p.source.Assumed}
	s.unsetVars.missingEnvFiles = slices.DeleteFunc(envFilesOf(spec), exists)
	// Drop each value that is empty only because it refers to an unset variable.
	maps.DeleteFunc(s.env, func(name, value string) bool { return value == "" && withRefs.env[name] != "" })
}

// expandVariable returns what the container's shell would substitute for $name. The result is ${name} if the variable
// is unset or could come from a missing env_file.
func (c container) expandVariable(name string) string {
	if value, ok := c.unsetVars.envWithRefs[name]; ok {
		return value
	}
	if c.unsetVars.contains(name) || len(c.unsetVars.missingEnvFiles) > 0 {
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
			if value, unset := c.unsetVars.assumedValue(name); unset {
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
		if value, given := c.unsetVars.envWithRefs[name]; given {
			s.env[name] = value
		} else if len(c.unsetVars.missingEnvFiles) > 0 {
			s.env[name] = "${" + name + "}"
		}
	}
	text := strings.Join(slices.AppendSeq(slices.Clone(s.args), maps.Values(s.env)), " ")
	for _, m := range reference.FindAllStringSubmatch(text, -1) {
		name := m[1]
		files := c.unsetVars.missingEnvFiles
		passedThrough := c.unsetVars.envWithRefs[name] == "${"+name+"}" // as in 'environment: [NAME]'
		if c.unsetVars.contains(name) || passedThrough {
			// Compose itself substitutes such a variable, so it must be in .env and not in an env_file.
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
	needed := d.neededEnvFiles(p)
	startsServices := d.application.Compose != nil
	if startsServices && p.needsValues { // Compose cannot load the project until the user supplies values
		d.unloadable = true
	}
	switch _, needsDotEnv := needed[p.dotEnv]; {
	case needsDotEnv: // it gets a to-do note below
	case len(p.unsetVars) > 0: // variables with neither a value nor a default
		d.note(NotFound, "values for %s in %s, so Compose leaves them empty; if you set them, run 'chaos init' again",
			listNames(p.unsetVars), p.dotEnv)
		d.provisional = true
	case p.hasOnlySampleDotEnv():
		d.note(NotFound, "%s, so the defaults in the Compose files apply; if you create it, run 'chaos init' again",
			p.dotEnv)
		d.provisional = true
	}
	for _, file := range slices.Sorted(maps.Keys(needed)) {
		d.noteMissingInput("%s", p.source.Advice(file, slices.Compact(slices.Sorted(slices.Values(needed[file])))))
	}
}

// neededEnvFiles returns the env files that the user must create or complete before a run, each with the variables
// that it is known to need.
func (d *Draft) neededEnvFiles(p *project) map[string][]string {
	needed := maps.Clone(d.secrets.unsetVarsByFile) // what the servers need
	if d.application.Compose == nil {
		return needed // the experiment starts no service of the Compose project
	}
	need := func(file string, names ...string) { needed[file] = append(needed[file], names...) }
	for _, s := range p.startedServices(d.application.Compose) {
		for _, file := range envFilesOf(s.spec) {
			if slices.Contains(p.missingEnvFiles, file) {
				need(file)
			}
		}
	}
	if p.needsValues { // the project loaded only after placeholderVars were given placeholder values
		need(p.dotEnv, p.placeholderVars...)
	}
	if len(p.unsetVars) > 0 && p.hasOnlySampleDotEnv() {
		need(p.dotEnv)
	}
	return needed
}

// hasOnlySampleDotEnv reports whether .env is missing, and the project has a sample of it such as .env.example.
func (p *project) hasOnlySampleDotEnv() bool { return p.source.Sample(p.dotEnv) != "" }

// noteMissingFile asks the user to create a file that the experiment refers to, unless the file exists.
func (d *Draft) noteMissingFile(file string) {
	if isFile(file) {
		return
	}
	d.noteMissingInput("%s is missing: the server needs it, so create it", file)
	d.unloadable = true
}

// noteMissingInput records something that the user must add to the sources. The addition may change what is discovered,
// so the draft becomes provisional.
func (d *Draft) noteMissingInput(format string, args ...any) {
	d.missingInputs = withNote(d.missingInputs, ToDo, fmt.Sprintf(format, args...))
	d.provisional = true
}
