package experiment

import (
	"reflect"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// decodeSet decodes the 'set' of a step that updates a stream or consumer. Lists, mappings and sizes with a
// unit are decoded as in 'streams' and 'consumers'. Other scalars and unknown keys are passed on for the step
// to validate.
func (p *Problems) decodeSet(n *yaml.Node, set field) any {
	values := object{}
	p.pairs(n, set.name, func(key, value *yaml.Node) {
		f, known := findField(fields(set.settings), key.Value)
		if value.Tag == "!!str" && hasUnit(f.name, value.Value) || known && value.Kind != yaml.ScalarNode {
			values[key.Value] = p.decode(value, reflect.New(f.typ).Elem(), f)
		} else {
			values[key.Value] = p.decode(value, reflect.New(reflect.TypeFor[any]()).Elem(), field{name: key.Value})
		}
	})
	expandDomains(values)
	return values
}

// expandDomains replaces the 'domain' shorthand in a stream's mirror and sources with the external API prefix
// that the JetStream API expects.
func expandDomains(settings object) {
	sources, _ := settings["sources"].([]any)
	for _, source := range append(sources, settings["mirror"]) {
		source, _ := source.(object)
		if domain, ok := source["domain"].(string); ok {
			source["external"] = object{"api": "$JS." + domain + ".API"}
			delete(source, "domain")
		}
	}
}

// isSize reports whether key holds a number of bytes.
func isSize(key string) bool {
	return slices.Contains([]string{"size", "max_bytes", "max_msg_size", "max_value_size"}, key)
}

// hasUnit reports whether word is a size with a unit, such as 10MB. Plain numbers bypass the size parser, so
// that -1 can mean "no limit".
func hasUnit(key, word string) bool {
	return isSize(key) && strings.ContainsFunc(word, unicode.IsLetter)
}
