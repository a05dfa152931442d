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

	"github.com/unibus/unibus/sut/spelling"
)

var (
	reference = regexp.MustCompile(`\$\{(\w+)\}`)
	// bareName is a line with which Compose takes a variable from the environment.
	bareName = regexp.MustCompile(`(?m)^\w+[ \t]*$`)
	// address matches the variables that lead an application to the test. A user's file may have the
	// same names for real servers.
	address = regexp.MustCompile(`^NATS_(URL|CA|(HOST|PORT|URL)_\w+)$`)
)

// applyEnvFiles replaces each ${NAME} in 'env' and 'args' that a file in 'env_file' defines.
func (p *Problems) applyEnvFiles(doc *yaml.Node) {
	if doc.Kind != yaml.MappingNode {
		return
	}
	for pair := range slices.Chunk(doc.Content, 2) {
		if pair[0].Value == "env_file" {
			if err := substitute(doc, p.readEnvFiles(pair[1]), false, new(spelling.Expansion)); err != nil {
				p.add(pair[1], "env_file: %v", err)
			}
		}
	}
}

// readEnvFiles reads a list of .env files. Later ones win.
func (p *Problems) readEnvFiles(list *yaml.Node) map[string]string {
	var files []string
	p.decode(list, reflect.ValueOf(&files).Elem(), field{name: "env_file"})
	all := map[string]string{}
	for _, name := range files {
		text, err := spelling.ReadEnvFile(relative(p.dir, name), nil)
		if errors.Is(err, fs.ErrNotExist) {
			p.add(list, "env_file: %s is missing: create it", name)
		} else if err != nil {
			p.add(list, "env_file: %v", err)
		}
		variables, err := godotenv.UnmarshalBytes(text)
		if err != nil {
			variables, err = godotenv.UnmarshalBytes(bareName.ReplaceAll(text, nil))
		}
		if err != nil { // it quotes the line, which may be secret
			p.add(list, "env_file: %s has a line that is not NAME=value", name)
		}
		maps.Copy(all, variables)
	}
	return all
}

func substitute(n *yaml.Node, variables map[string]string, inside bool, budget *spelling.Expansion) error {
	n = cmp.Or(n.Alias, n)
	if inside {
		if err := budget.Add(n.Value, variables); err != nil {
			return err
		}
		n.Value = reference.ReplaceAllStringFunc(n.Value, func(ref string) string {
			name := reference.FindStringSubmatch(ref)[1]
			if value, ok := variables[name]; ok && !address.MatchString(name) {
				return value
			}
			return ref
		})
	}
	for i, child := range n.Content {
		key := ""
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			key = n.Content[i-1].Value
		}
		if err := substitute(child, variables, inside || key == "env" || key == "args", budget); err != nil {
			return err
		}
	}
	return nil
}
