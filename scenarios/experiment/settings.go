package experiment

import (
	"reflect"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// decodeSet reads the settings that a step changes as they are read in 'streams' and 'consumers'.
// The step itself checks those that are single values, and their names.
func (p *Problems) decodeSet(n *yaml.Node, set field) any {
	values := object{}
	p.pairs(n, set.name, func(key, value *yaml.Node) {
		f, known := find(fields(set.settings), key.Value)
		if value.Tag == "!!str" && hasUnit(f.name, value.Value) || known && value.Kind != yaml.ScalarNode {
			values[key.Value] = p.decode(value, reflect.New(f.typ).Elem(), f)
		} else {
			values[key.Value] = p.decode(value, reflect.New(reflect.TypeFor[any]()).Elem(), field{name: key.Value})
		}
	})
	external(values)
	return values
}

// external says the domains of a stream's mirror and sources as the JetStream API does.
func external(settings object) {
	sources, _ := settings["sources"].([]any)
	for _, source := range append(sources, settings["mirror"]) {
		source, _ := source.(object)
		if domain, ok := source["domain"].(string); ok {
			source["external"] = object{"api": "$JS." + domain + ".API"}
			delete(source, "domain")
		}
	}
}

func isSize(key string) bool {
	return slices.Contains([]string{"size", "max_bytes", "max_msg_size", "max_value_size"}, key)
}

// hasUnit reports whether a word must be read as a size. A plain number need not: -1 means no limit.
func hasUnit(key, word string) bool {
	return isSize(key) && strings.ContainsFunc(word, unicode.IsLetter)
}
