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
)

// This file reads a project whose variables lack values, as in a fresh clone.

// standIn is valid as a port, a number, a name and a tag.
const standIn = "1"

// assumptions take the place of what is missing. A run makes none.
type assumptions struct {
	samples    bool          // a missing env_file is read from its sample
	values     types.Mapping // of variables that have none
	references bool          // commands and environments have ${NAME} in place of those values
}

// Preview is [Read] for a project that may still lack its .env or an env_file. Their samples take their place, such
// as .env.example. The result must not be run.
func Preview(ctx context.Context, paths, profiles []string, text []byte) (*Source, error) {
	r := request{paths: paths, profiles: profiles, text: text, assumptions: assumptions{samples: true}}
	plain, failure := r.read(ctx)
	if failure == nil && len(plain.Unset) == 0 && !slices.Contains(plain.Missing, plain.DotEnv) {
		return plain, nil
	}
	r.values = plain.sampleValues(ctx, plain.DotEnv)
	s, err := r.read(ctx)
	var stoodIn []string
	for err != nil {
		names := slices.DeleteFunc(slices.Clone(s.blamed()), func(name string) bool { return r.values[name] != "" })
		if len(names) == 0 {
			if failure == nil { // the sample is of no use
				return plain, nil
			}
			return s.orError(err)
		}
		for _, name := range names {
			r.values[name], stoodIn = standIn, withName(stoodIn, name)
		}
		s, err = r.read(ctx)
	}
	s.NeedsValues, s.StoodIn = failure != nil, stoodIn
	return s, nil
}

// WithReferences returns a preview whose commands and environments keep ${NAME} for each variable of [Source.Assumed].
func (s *Source) WithReferences(ctx context.Context) (*types.Project, error) {
	r := s.request
	r.samples, r.references = false, true
	written, err := r.read(ctx)
	return written.Project, err
}

// Assumed returns the value that a preview has taken for a variable. ok is false if the variable lacks none.
func (s *Source) Assumed(name string) (value string, ok bool) {
	value, assumed := s.values[name]
	return value, assumed && s.Environment[name] == "" || slices.Contains(s.empty, name)
}

// passedOn returns the value of a variable that 'environment' only names.
func (s *Source) passedOn(name string) (string, bool) {
	if value, ok := s.Environment[name]; ok {
		return value, true
	}
	if s.references {
		return "${" + name + "}", true
	}
	return s.values.Resolve(name)
}

// blamed lists the variables that may be why the project cannot be read.
func (s *Source) blamed() []string {
	if len(s.required) > 0 {
		return s.required
	}
	return s.Unset
}

// orError replaces the errors of compose-go, one for each use of a variable, by what the user must do.
func (s *Source) orError(err error) (*Source, error) {
	switch file, isOfFile := errors.AsType[*fs.PathError](err); {
	case err == nil:
		return s, nil
	case isOfFile && s.Sample(file.Path) != "":
		return nil, errors.New(s.Advice(file.Path, nil))
	case isOfFile:
	case len(s.required) > 0:
		return nil, errors.New(s.Advice(s.DotEnv, s.required))
	case len(s.Unset) > 0:
		return nil, fmt.Errorf("%w; %s", err, s.Advice(s.DotEnv, s.Unset))
	}
	return nil, err
}

// interpolate makes the loader use the assumptions, and notes the variables without a value.
func (s *Source) interpolate(o *loader.Options) {
	var withReferences string // of the latest text; the loader casts each text right after its substitution
	o.Interpolate.Substitute = func(text string, given template.Mapping) (string, error) {
		if withReferences = text; !strings.Contains(text, "$") {
			return text, nil
		}
		own := s.noteUnset(text, given)
		lookUp := func(name string) (string, bool) {
			if value, _ := given(name); value == "" && s.values[name] != "" {
				return s.values[name], true
			}
			return given(name)
		}
		withReferences, _ = template.Substitute(text, func(name string) (string, bool) { // fails as the next one does
			if value, _ := given(name); value == "" && (s.values[name] != "" || slices.Contains(own, name)) {
				return "${" + name + "}", true
			}
			return given(name)
		})
		result, err := template.Substitute(text, lookUp)
		if missing, ok := errors.AsType[*template.MissingRequiredError](err); ok {
			s.required = withName(s.required, missing.Variable)
		}
		return result, err
	}
	if s.references {
		casts := maps.Clone(o.Interpolate.TypeCastMapping)
		for _, key := range []tree.Path{"command", "command.*", "entrypoint", "entrypoint.*", "environment.*"} {
			casts["services.*."+key] = func(string) (any, error) { return withReferences, nil }
		}
		o.Interpolate.TypeCastMapping = casts
	}
}

// use matches $$, or a variable with the operator that follows its name.
var use = regexp.MustCompile(`\$(?:\$|([A-Za-z_]\w*)|\{(\w+)(:?[-+?])?)`)

// noteUnset returns the variables of a text that have neither a value nor a default.
func (s *Source) noteUnset(text string, lookUp template.Mapping) (names []string) {
	for _, m := range use.FindAllStringSubmatch(text, -1) {
		name, operator := m[1]+m[2], m[3]
		value, set := lookUp(name)
		if name == "" || value != "" || strings.ContainsAny(operator, "-+") {
			continue
		}
		names, s.empty = append(names, name), withName(s.empty, name)
		if !set || operator == ":?" {
			s.Unset = withName(s.Unset, name)
		}
	}
	return names
}

func withName(sorted []string, name string) []string {
	if at, has := slices.BinarySearch(sorted, name); !has {
		return slices.Insert(sorted, at, name)
	}
	return sorted
}

// Sample returns the file that a project offers as the pattern of a missing one, or "".
func (s *Source) Sample(file string) string {
	if !isMissing(file) {
		return ""
	}
	if sample := sampleOf(file); sample != "" || file != s.DotEnv {
		return sample
	}
	// Such projects are started with --env-file: the only one beside them, or one in the working directory.
	if others, _ := filepath.Glob(file + ".*"); len(others) == 1 && isFile(others[0]) {
		return others[0]
	}
	if wd, err := os.Getwd(); err == nil && within(wd, file) {
		return sampleOf(filepath.Join(wd, ".env"))
	}
	return ""
}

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

func (s *Source) sampleValues(ctx context.Context, file string) types.Mapping {
	values, _ := readEnv(ctx, types.EnvFile{Path: s.Sample(file)}, nil) // none without a valid sample
	return types.Mapping{}.Merge(values)
}

var plainWord = regexp.MustCompile(`^[\w./+][\w./+-]*$`)

// Advice says how the user gets a file of variables that has values for some names.
func (s *Source) Advice(file string, names []string) string {
	const shown = 12
	wd, _ := os.Getwd() // without it the paths stay absolute
	word := func(path string) string {
		if path = relative(wd, path); plainWord.MatchString(path) {
			return path
		}
		return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
	}
	list := strings.Join(names[:min(len(names), shown)], ", ")
	if len(names) > shown {
		list += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	if !isMissing(file) {
		return fmt.Sprintf("set %s in %s", list, word(file))
	}
	advice := word(file) + " is missing: create it"
	if sample := s.Sample(file); sample != "" {
		advice = fmt.Sprintf("%s is missing: cp %s %[1]s", word(file), word(sample))
	}
	if list != "" {
		advice += "; it needs values for " + list
	}
	return advice
}
