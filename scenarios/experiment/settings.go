package experiment

import (
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// decodeSet reads the settings that a step changes as they are read in 'streams' and 'consumers'.
// The step itself checks those that are single values, and their names.
func (p *Problems) decodeSet(n *yaml.Node, set field) any {
	values := object{}
	p.pairs(n, set.name, func(key, value *yaml.Node) {
		f, known := find(fields(set.settings), key.Value)
		if value.Kind == yaml.ScalarNode && inBytes(f.name, value.Value) != value.Value ||
			known && value.Kind != yaml.ScalarNode {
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

const sizePattern = `^([0-9]{1,6}) ?([KMGT])i?B$`

var withUnit = regexp.MustCompile(sizePattern)

func isSize(key string) bool { return key == "size" || key == "max_bytes" || key == "max_msg_size" }

// inBytes returns the number for a size such as 10MB, and other words as they are. As in the
// configuration of nats-server, KB and KiB are both 1024 bytes.
func inBytes(key, word string) string {
	m := withUnit.FindStringSubmatch(word)
	if m == nil || !isSize(key) {
		return word
	}
	n, _ := strconv.ParseInt(m[1], 10, 64) // digits
	return strconv.FormatInt(n<<(10*(1+strings.Index("KMGT", m[2]))), 10)
}
