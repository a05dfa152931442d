package experiment

import (
	"reflect"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// This file converts the JetStream settings in an experiment file from YAML to the JSON that the JetStream API
// expects. The file may use two shorthands that the API lacks: sizes with a unit, and the 'domain' of a mirror or
// source.

// decodeSet decodes the 'set' of a step that updates a stream or consumer, and returns it as a JSON object. It
// records any mistakes in p. Lists, mappings and sizes with a unit are decoded by their type, as where the file
// defines a stream or consumer. Other scalars and unknown keys are passed on for the step to validate.
func (p *Problems) decodeSet(n *yaml.Node, set field) any {
	configType := set.settingsType // the struct type of the stream or consumer configuration
	values := object{}
	p.eachPair(n, set.name, func(key, value *yaml.Node) {
		// For an unknown key, f is the zero field, whose empty name is not that of a size.
		f, known := findField(fieldsOf(configType), key.Value)
		isSizeWithUnit := value.Tag == "!!str" && hasUnit(f.name, value.Value)
		isListOrMapping := known && value.Kind != yaml.ScalarNode
		if isSizeWithUnit || isListOrMapping {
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
