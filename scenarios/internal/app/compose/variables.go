package compose

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/tree"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/reports/text"
)

// This file handles projects whose variables have no values yet, as in a fresh clone without a .env.
//
// Read fails on such a project, with advice on what to create. Preview loads it anyway, so that it can be inspected:
// it takes values from sample files such as .env.example, and then gives a placeholder to each variable that still
// keeps the project from loading.
//
// A [Source] is the result of one attempt to load the project. Even a failed attempt returns one, which lists the
// variables and env files that were missing:
//
//	reference    variable      emptyVariables   Unset   missingRequired
//	${A}         set to ""     yes
//	${A}         unset         yes              yes
//	${A:?}       unset or ""   yes              yes     yes, unless a value is assumed
//	${A:-text}   unset or ""

// placeholder is the value that Preview gives to a variable as a last resort. It is valid as a port, a number, a name
// and an image tag.
const placeholder = "1"

// assumptions tell the loader what to use in place of missing files and values. [Read] uses the zero value.
type assumptions struct {
	useSamples     bool          // read a sample file in place of a missing env_file
	assumedValues  types.Mapping // for variables that are unset or empty
	keepReferences bool          // keep ${NAME} for such variables in commands and environments
}

func (a assumptions) hasAssumedValue(name string) bool { return a.assumedValues[name] != "" }

// Preview is like [Read], but accepts a project that lacks its .env or an env_file. It uses sample files such as
// .env.example, and placeholder values, instead. The result is for inspection and must not be run.
func Preview(ctx context.Context, paths, profiles []string, text []byte) (*Source, error) {
	r := request{paths: paths, profiles: profiles, text: text, assumptions: assumptions{useSamples: true}}
	initial, initialErr := r.read(ctx)
	if initialErr == nil && len(initial.Unset) == 0 && !slices.Contains(initial.Missing, initial.DotEnv) {
		return initial, nil // no variable is unset, and .env is not missing
	}
	r.assumedValues = initial.sampleValues(ctx, initial.DotEnv)
	s, err := r.read(ctx)
	var placeholders []string
	// Each round gives a placeholder to at least one more variable, so the loop ends.
	for err != nil {
		names := slices.DeleteFunc(slices.Clone(s.suspectVariables()), r.hasAssumedValue)
		if len(names) == 0 {
			if initialErr == nil { // the sample's values broke a project that loads without them
				return initial, nil
			}
			return s.withAdvice(err)
		}
		for _, name := range names {
			r.assumedValues[name] = placeholder
			placeholders = insertSorted(placeholders, name)
		}
		s, err = r.read(ctx)
	}
	s.NeedsValues = initialErr != nil
	s.PlaceholderVars = placeholders
	return s, nil
}

// WithReferences loads the project again. In the result, commands and environments keep the text ${NAME} for each
// variable that [Source.Assumed] reports.
func (s *Source) WithReferences(ctx context.Context) (*types.Project, error) {
	r := s.request
	r.useSamples, r.keepReferences = false, true
	written, err := r.read(ctx)
	return written.Project, err
}

// Assumed reports whether a variable has no real value, and returns the value that [Preview] assumed for it, if any.
func (s *Source) Assumed(name string) (value string, ok bool) {
	value, assumed := s.assumedValues[name]
	inUse := assumed && s.Environment[name] == "" // a real value takes precedence
	return value, inUse || slices.Contains(s.emptyVariables, name)
}

// inheritedValue returns the value of a variable that a service's 'environment' lists without a value.
func (s *Source) inheritedValue(name string) (string, bool) {
	if value, ok := s.Environment[name]; ok {
		return value, true
	}
	if s.keepReferences {
		return "${" + name + "}", true
	}
	return s.assumedValues.Resolve(name)
}

// suspectVariables returns the variables whose missing values may be why the project failed to load.
func (s *Source) suspectVariables() []string {
	if len(s.missingRequired) > 0 { // these made a ${NAME:?} fail
		return s.missingRequired
	}
	return s.Unset
}

// withAdvice returns s if err is nil. Otherwise it returns an error that, where possible, tells the user which file to
// create or which variables to set. compose-go's own error repeats itself for each use of a variable.
func (s *Source) withAdvice(err error) (*Source, error) {
	switch file, isPathError := errors.AsType[*fs.PathError](err); {
	case err == nil:
		return s, nil
	case isPathError && s.Sample(file.Path) != "":
		return nil, errors.New(s.Advice(file.Path, nil))
	case isPathError: // a problem with a file, which no variable would fix
	case len(s.missingRequired) > 0:
		return nil, errors.New(s.Advice(s.DotEnv, s.missingRequired))
	case len(s.Unset) > 0:
		return nil, fmt.Errorf("%w; %s", err, s.Advice(s.DotEnv, s.Unset))
	}
	return nil, err
}

// interpolate is a loader option that substitutes the assumed values, and records the variables that have no value.
func (s *Source) interpolate(o *loader.Options) {
	// withReferences is the most recently substituted text, with ${NAME} kept for variables that have no real value.
	// Substitute is not told which key a text belongs to, but type casts are registered by key, and the loader casts each
	// text right after substituting it. So the casts below can swap in this version for the keys that need it.
	var withReferences string
	o.Interpolate.Substitute = func(text string, given template.Mapping) (string, error) {
		withReferences = text
		if !strings.Contains(text, "$") {
			return text, nil
		}
		empty := s.noteEmpty(text, given)
		// lookUp and lookUpOrKeep differ only for a variable without a real value.
		lookUp := func(name string) (string, bool) {
			if value, _ := given(name); value == "" && s.hasAssumedValue(name) {
				return s.assumedValues[name], true
			}
			return given(name)
		}
		lookUpOrKeep := func(name string) (string, bool) {
			if value, _ := given(name); value == "" && (s.hasAssumedValue(name) || slices.Contains(empty, name)) {
				return "${" + name + "}", true
			}
			return given(name)
		}
		withReferences, _ = template.Substitute(text, lookUpOrKeep) // the next call returns the same error
		result, err := template.Substitute(text, lookUp)
		if missing, ok := errors.AsType[*template.MissingRequiredError](err); ok {
			s.missingRequired = insertSorted(s.missingRequired, missing.Variable)
		}
		return result, err
	}
	if s.keepReferences {
		casts := maps.Clone(o.Interpolate.TypeCastMapping)
		for _, key := range []tree.Path{"command", "command.*", "entrypoint", "entrypoint.*", "environment.*"} {
			casts["services.*."+key] = func(string) (any, error) { return withReferences, nil }
		}
		o.Interpolate.TypeCastMapping = casts
	}
}

// variableRef matches $$, $NAME, or ${NAME with the operator that follows the name, such as ":-".
var variableRef = regexp.MustCompile(`\$(?:\$|([A-Za-z_]\w*)|\{(\w+)(:?[-+?])?)`)

// noteEmpty returns the variables in text that are unset or "" and have no default, and adds them to s.emptyVariables.
// It also adds them to s.Unset, except those that are set to "" where that is allowed.
func (s *Source) noteEmpty(text string, lookUp template.Mapping) (names []string) {
	for _, m := range variableRef.FindAllStringSubmatch(text, -1) {
		name, operator := m[1]+m[2], m[3]
		value, set := lookUp(name)
		// Skip an escaped $$, a variable with a value, and ${NAME:-default} or ${NAME:+other}, which need none.
		if name == "" || value != "" || strings.ContainsAny(operator, "-+") {
			continue
		}
		names = append(names, name)
		s.emptyVariables = insertSorted(s.emptyVariables, name)
		if !set || operator == ":?" {
			s.Unset = insertSorted(s.Unset, name)
		}
	}
	return names
}

// insertSorted adds name to a sorted list, unless the list has it already.
func insertSorted(sorted []string, name string) []string {
	if at, has := slices.BinarySearch(sorted, name); !has {
		return slices.Insert(sorted, at, name)
	}
	return sorted
}

// Sample returns the project's sample for a missing env file, such as .env.example for .env. It returns "" if the file
// exists or has no sample.
func (s *Source) Sample(file string) string {
	if !isMissing(file) {
		return ""
	}
	if sample := sampleOf(file); sample != "" || file != s.DotEnv {
		return sample
	}
	// A project without a sample next to its .env may be meant to be started with --env-file. Accept the only .env.* file
	// in its directory, or else a sample in a working directory above it.
	if others, _ := filepath.Glob(file + ".*"); len(others) == 1 && isFile(others[0]) {
		return others[0]
	}
	if wd, err := os.Getwd(); err == nil && isWithinDir(wd, file) {
		return sampleOf(filepath.Join(wd, ".env"))
	}
	return ""
}

// sampleOf returns a file next to file that is named like a sample of it, or "".
func sampleOf(file string) string {
	dir, name := filepath.Split(file)
	bare, ext := strings.TrimPrefix(name, "."), filepath.Ext(name)
	for _, word := range []string{"example", "sample", "template", "dist", "default", "defaults", "tpl", "tmpl"} {
		for _, sample := range []string{name + "." + word, name + "-" + word, name + "_" + word, bare + "." + word,
			bare + "-" + word, word + "." + bare, strings.TrimSuffix(name, ext) + "." + word + ext} {
			if isFile(dir + sample) {
				return dir + sample
			}
		}
	}
	return ""
}

// sampleValues returns the variables in the sample of a missing file. The result is never nil.
func (s *Source) sampleValues(ctx context.Context, file string) types.Mapping {
	values, _ := readEnv(ctx, types.EnvFile{Path: s.Sample(file)}, nil) // a missing or invalid sample gives no values
	return types.Mapping{}.Merge(values)
}

// Advice tells the user how to set the given variables in an env file, and how to create the file if it is missing.
func (s *Source) Advice(file string, names []string) string {
	const maxNames = 12
	wd, _ := os.Getwd() // without it the paths stay absolute
	quotePath := func(path string) string { return text.ShellWord(relative(wd, path)) }
	list := strings.Join(names[:min(len(names), maxNames)], ", ")
	if len(names) > maxNames {
		list += fmt.Sprintf(" and %d more", len(names)-maxNames)
	}
	if !isMissing(file) {
		return fmt.Sprintf("set %s in %s", list, quotePath(file))
	}
	advice := quotePath(file) + " is missing: create it"
	if sample := s.Sample(file); sample != "" {
		advice = fmt.Sprintf("%s is missing: cp %s %[1]s", quotePath(file), quotePath(sample))
	}
	if list != "" {
		advice += "; it needs values for " + list
	}
	return advice
}
