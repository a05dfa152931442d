package experiment

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"reflect"
	"regexp"
	"slices"

	"github.com/joho/godotenv"
	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file implements the 'env_file' key of an experiment file, which lets the application's 'env' and 'args' refer
// to variables from .env files. Mistakes are collected in [Problems], so that the user sees all of them at once.

var (
	variableRef = regexp.MustCompile(`\$\{(\w+)\}`)
	// bareName matches a line with a name but no value, which tells Compose to take the variable from the
	// environment. godotenv may reject such a line.
	bareName = regexp.MustCompile(`(?m)^\w+[ \t]*$`)
	// testAddressVariable matches the variables through which the harness points an application at the test
	// cluster. They are never substituted, because the user's .env file may define the same names for real servers.
	testAddressVariable = regexp.MustCompile(`^NATS_(URL|CA|(HOST|PORT|URL)_\w+)$`)
)

// applyEnvFiles replaces each ${NAME} under an 'env' or 'args' key with its value from the files in 'env_file'.
// It modifies the YAML tree before that is decoded, and leaves references to undefined variables unchanged.
func (p *Problems) applyEnvFiles(doc *yaml.Node) {
	if doc.Kind != yaml.MappingNode {
		return
	}
	for pair := range slices.Chunk(doc.Content, 2) {
		key, value := pair[0], pair[1]
		if key.Value == "env_file" {
			variables := p.readEnvFiles(value)
			if err := substituteVariables(doc, variables, false /* inEnvOrArgs */, new(spelling.Expansion)); err != nil {
				p.add(value, "env_file: %v", err)
			}
		}
	}
}

// readEnvFiles returns the variables in a list of .env files. Later files override earlier ones.
func (p *Problems) readEnvFiles(list *yaml.Node) map[string]string {
	var files []string
	p.decode(list, reflect.ValueOf(&files).Elem(), field{name: "env_file"})
	merged := map[string]string{}
	experimentDir := p.dir
	for _, name := range files {
		text, err := spelling.ReadEnvFile(resolvePath(experimentDir, name), nil)
		if errors.Is(err, fs.ErrNotExist) {
			p.add(list, "env_file: %s is missing: create it", name)
		} else if err != nil {
			p.add(list, "env_file: %v", err)
		}
		variables, err := godotenv.UnmarshalBytes(text)
		if err != nil {
			variables, err = godotenv.UnmarshalBytes(bareName.ReplaceAll(text, nil))
		}
		if err != nil { // err is not shown, because it quotes the line, which may hold a secret
			p.add(list, "env_file: %s has a line that is not NAME=value", name)
		}
		maps.Copy(merged, variables)
	}
	return merged
}

// substituteVariables walks the tree at n and expands the references below 'env' and 'args' keys. budget limits
// the total size of the expansions.
func substituteVariables(n *yaml.Node, variables map[string]string, inEnvOrArgs bool,
	budget *spelling.Expansion) error {
	n = cmp.Or(n.Alias, n)
	if inEnvOrArgs {
		if err := budget.Add(n.Value, variables); err != nil {
			return err
		}
		n.Value = variableRef.ReplaceAllStringFunc(n.Value, func(ref string) string {
			name := variableRef.FindStringSubmatch(ref)[1]
			if value, ok := variables[name]; ok && !testAddressVariable.MatchString(name) {
				return value
			}
			return ref
		})
	}
	for i, child := range n.Content {
		key := ""
		if n.Kind == yaml.MappingNode && i%2 == 1 { // a mapping's Content alternates between keys and values
			key = n.Content[i-1].Value
		}
		if err := substituteVariables(child, variables, inEnvOrArgs || key == "env" || key == "args", budget); err != nil {
			return err
		}
	}
	return nil
}
