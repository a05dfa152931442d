package experiment

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// This file parses the files of stream, consumer and bucket definitions that an experiment can name. This lets users
// test the definitions that they already have: output of the nats command, or resources of NACK, the JetStream
// controller for Kubernetes. A dialect (dialect.go) translates a file's spelling of the settings to the JetStream
// API's, and checks them.

var errNoObjects = errors.New("the file has no stream, consumer or bucket: use the output of " +
	"'nats stream info --json' or 'nats consumer info --json', or NACK resources")

// An objectFile holds the definitions in a file that an entry of 'streams', 'consumers' or 'buckets' names:
// output of the nats command, plain settings, or NACK resources. A bucket is represented by its backing stream.
type objectFile struct {
	streams   []object // the settings of each stream, with JetStream API keys
	consumers []consumerDefinition
	notes     []string // tell the user about ignored settings and applied defaults
}

// A consumerDefinition holds a consumer's settings and, if the file states it, the name of its stream.
type consumerDefinition struct {
	stream   string
	settings object
}

// parseObjectFile parses an object file in JSON or YAML. Settings that could describe either a stream or a
// consumer are taken as a consumer's if expectConsumers is set, and otherwise as a stream's.
func parseObjectFile(path string, content []byte, expectConsumers bool) (*objectFile, error) {
	parse := yamlValues
	if strings.HasSuffix(strings.ToLower(path), ".json") || json.Valid(content) {
		parse = jsonValues
	}
	values, err := parse(content)
	if err != nil {
		return nil, err
	}
	o := &objectFile{}
	if err := o.add(values, expectConsumers); err != nil {
		return nil, err
	}
	if len(o.streams)+len(o.consumers) == 0 {
		return nil, errNoObjects
	}
	return o, nil
}

// jsonValues parses a sequence of JSON values. Numbers stay json.Number, so that 64-bit integers keep all
// digits.
func jsonValues(content []byte) (values []any, err error) {
	d := json.NewDecoder(bytes.NewReader(content))
	d.UseNumber()
	for {
		var value any
		start := d.InputOffset()
		err := d.Decode(&value)
		if errors.Is(err, io.EOF) {
			return values, nil
		}
		if err != nil {
			// Parse the failing value again by itself, to get the error's offset from start.
			if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(content[start:], &value)); ok {
				start += syntax.Offset
			}
			return nil, fmt.Errorf("line %d is not valid JSON: %w", 1+bytes.Count(content[:start], []byte("\n")), err)
		}
		values = append(values, value)
	}
}

// yamlValues returns one value for each YAML document in content.
func yamlValues(content []byte) ([]any, error) {
	docs, err := parseDocuments(content)
	values := []any{}
	problems := &Problems{}
	for _, doc := range docs {
		values = append(values, problems.decodeAny(doc.Content[0], field{})) // Content[0] is the document's root
	}
	if len(problems.List) > 0 {
		return nil, fmt.Errorf("line %d: %s", problems.List[0].Line, problems.List[0].Text)
	}
	return values, err
}

// add adds one definition or a list of definitions.
func (o *objectFile) add(value any, expectConsumers bool) error {
	if list, ok := value.([]any); ok {
		for _, item := range list {
			if err := o.add(item, expectConsumers); err != nil {
				return err
			}
		}
		return nil
	}
	switch doc, ok := value.(object); {
	case !ok:
		return errNoObjects
	case len(o.streams)+len(o.consumers) >= maxEntries:
		return fmt.Errorf("the file exceeds the limit of %d streams and consumers", maxEntries)
	case doc["apiVersion"] == nil: // not a Kubernetes resource
		return o.addExport(doc, expectConsumers)
	case doc["items"] != nil: // a list, as 'kubectl get' prints it
		return o.add(doc["items"], expectConsumers)
	default: // a Kubernetes resource, as NACK uses
		return o.addResource(doc)
	}
}

// addExport adds a stream info or consumer info response of the JetStream API, or a bare configuration. The
// format does not state the kind of object, so that is inferred from characteristic keys.
func (o *objectFile) addExport(doc object, expectConsumers bool) (err error) {
	stream, _ := doc["stream_name"].(string)
	// The name is not a setting, and doc itself becomes the settings if it has no "config".
	delete(doc, "stream_name")
	settings := doc
	d := dialect{file: o, fromServer: doc["created"] != nil} // only a server's response has a creation time
	for key, value := range doc {
		if config, ok := value.(object); ok && strings.EqualFold(key, "config") {
			settings = config
		}
	}
	// Only consumers have a stream name or a durable name, and only streams have a retention policy.
	switch {
	case settings["bucket"] != nil:
		return o.addBucket(kindKeyValue, settings, d)
	case stream != "" || settings["durable_name"] != nil || expectConsumers && settings["retention"] == nil:
		return o.addConsumer(stream, settings, d)
	}
	return o.addStream(settings, d)
}

func (o *objectFile) addStream(settings object, d dialect) error {
	settings, err := d.translate(settings, streamConfigType)
	o.streams = append(o.streams, settings)
	return err
}

func (o *objectFile) addConsumer(stream string, settings object, d dialect) error {
	settings, err := d.translate(settings, consumerConfigType)
	o.consumers = append(o.consumers, consumerDefinition{stream, settings})
	return err
}

func (o *objectFile) note(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(o.notes, note) {
		o.notes = append(o.notes, note)
	}
}
