package experiment

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// This file turns the entries of 'streams', 'buckets' and 'consumers' into the objects that a run creates.
//
// Each entry is a [Stream] or, for a consumer, an [Exported]. It gives settings, names a file of definitions, or
// both; its args hold the JetStream settings that its struct does not declare. The result is a [workload.Object] for
// each stream (StreamConfig is set) and each consumer. The lower-case type object is just a JSON object.

// readObjects fills f.Objects with the file's streams, buckets and consumers, and f.objectLines with their line
// numbers. Exact duplicates are dropped. A consumer's account and cluster default to its stream's.
func (f *File) readObjects(problems *Problems) {
	add := func(line int, o workload.Object, err error) {
		if err != nil {
			problems.addAtLine(line, "%v", err)
			return
		}
		if !slices.ContainsFunc(f.Objects, func(x workload.Object) bool { return reflect.DeepEqual(x, o) }) {
			f.Objects = append(f.Objects, o)
			f.objectLines = append(f.objectLines, line)
		}
	}
	streams, consumers := f.expandEntries(problems)
	for _, s := range streams {
		o, err := f.streamObject(s)
		o.Account, o.Cluster = f.resolveAccount(s.Account), s.Cluster
		add(s.Line, o, err)
	}
	for i, c := range consumers {
		o, err := f.consumerObject(c, i)
		if s, ok := f.impliedStream(o.Stream); ok && err == nil {
			stream, err := f.streamObject(s)
			stream.Account = f.resolveAccount(s.Account)
			add(s.Line, stream, err)
		}
		parent := f.streamNamed(o.Stream, f.resolveAccount(c.Account), c.Cluster)
		o.Account = cmp.Or(f.resolveAccount(c.Account), parent.Account)
		o.Cluster = cmp.Or(c.Cluster, parent.Cluster)
		add(c.Line, o, err)
	}
}

// impliedStream returns the named stream if the file does not define it but a publishing workload would create
// it. Such a stream must be created up front, because its consumers are created before the publishers start.
func (f *File) impliedStream(name string) (Stream, bool) {
	at := slices.IndexFunc(f.Load, func(l Load) bool {
		return l.To == name && (l.Do == load.Publish || l.Do == load.Fill)
	})
	if at < 0 || f.definesStream(name) {
		return Stream{}, false
	}
	l := f.Load[at] // the first workload that publishes to the stream
	args := object{"subjects": []string{strings.ToLower(name) + ".>"}, "allow_msg_ttl": l.args["ttl"] != nil}
	if subjects, ok := l.args["subjects"]; ok {
		args["subjects"] = subjects
	}
	return Stream{Line: l.Line, Name: name, Account: l.Account, arguments: arguments{args: args}}, true
}

// definesStream reports whether f.Objects has a stream with the given name, in any account and cluster.
func (f *File) definesStream(name string) bool {
	const anyAccount, anyCluster = "", ""
	return f.streamNamed(name, anyAccount, anyCluster).StreamConfig != nil
}

// streamNamed returns the stream with the given name, or the zero Object. An empty account or clusterName
// matches any. If several streams match, the stream in the default account is preferred.
func (f *File) streamNamed(name, account, clusterName string) (found workload.Object) {
	for _, o := range f.Objects {
		streamAccount := cmp.Or(o.Account, f.Account) // f.Account is the default account
		inAccount := account == "" || account == streamAccount
		inCluster := clusterName == "" || clusterName == o.Cluster
		switch {
		case o.StreamConfig == nil || o.Stream != name || !inAccount || !inCluster:
		case streamAccount == f.Account:
			return o
		case found.StreamConfig == nil:
			found = o
		}
	}
	return found
}

// streamObject converts an entry of 'streams' to an Object. The caller sets the account and cluster.
func (f *File) streamObject(s Stream) (workload.Object, error) {
	settings := object{}
	if s.File == "" { // a definition from a file keeps its own number of replicas
		settings["num_replicas"] = min(cluster.DefaultSize, f.initialClusterSize(s.Cluster))
	}
	overlay(settings, s.args, object{"name": s.Name, "subjects": s.Subjects, "num_replicas": s.Replicas,
		"retention": s.Retention, "storage": s.Storage})
	if settings["name"] == nil && s.File != "" {
		return workload.Object{}, fmt.Errorf("%s: a stream has no name; export it with 'nats stream info NAME --json'",
			s.File)
	}
	if settings["name"] == nil {
		return workload.Object{}, errors.New(`streams needs the key "name" or "file"`)
	}
	expandDomains(settings)
	b, _ := json.Marshal(settings) // cannot fail: decoded values
	return workload.ReadStream(b)
}

// consumerObject converts an entry of 'consumers' to an Object. The caller sets the account and cluster.
//
// The entry's 'name' makes the consumer durable, unless durable_name is explicitly "". An ephemeral consumer
// without a name gets one that is derived from its index i.
func (f *File) consumerObject(c Exported, i int) (workload.Object, error) {
	switch {
	case c.Stream == "" && c.File != "":
		return workload.Object{}, fmt.Errorf(`%s does not name a consumer's stream: add "stream" to its entry in consumers`,
			c.File)
	case c.Stream == "":
		return workload.Object{}, errors.New(`consumers needs the key "stream" or "file"`)
	}
	settings := maps.Clone(c.args)
	name, _ := settings["name"].(string)
	durable, hasDurableKey := settings["durable_name"].(string)
	ephemeral := durable == "" && (hasDurableKey || c.Name == "")
	if ephemeral {
		settings["name"] = cmp.Or(c.Name, name, fmt.Sprint("ephemeral-", i+1))
		f.addNote("the consumer %s/%s is ephemeral: it has no durable name", c.Stream, settings["name"])
	} else {
		// The settings look like those of an ephemeral consumer, so the user may not expect a durable one.
		if !hasDurableKey && (c.File != "" || settings["inactive_threshold"] != nil) {
			f.addNote(`'name' makes the consumer %s/%s durable; for an ephemeral one add durable_name: ""`, c.Stream, c.Name)
		}
		settings["name"] = ""
		settings["durable_name"] = cmp.Or(c.Name, durable)
	}
	b, _ := json.Marshal(object{"stream_name": c.Stream, "config": settings}) // cannot fail: decoded values
	return workload.ReadConsumer(b)
}

// overlay copies args into settings, and then the non-zero values of overrides.
func overlay(settings, args, overrides object) {
	maps.Copy(settings, args)
	for key, value := range overrides {
		if !reflect.ValueOf(value).IsZero() {
			settings[key] = value
		}
	}
}

// asObject returns the JSON keys and values of config. The values stay raw JSON, because converting them to
// float64 would round large integers.
func asObject(config any) object {
	var raw map[string]json.RawMessage
	b, _ := json.Marshal(config) // cannot fail: it was decoded from JSON
	_ = json.Unmarshal(b, &raw)
	settings := object{}
	for key, value := range raw {
		settings[key] = value
	}
	return settings
}

// initialClusterSize returns the number of nodes that the named cluster starts with, or cluster.size if the
// name is unknown.
func (f *File) initialClusterSize(name string) int {
	if s, ok := f.topology(&Problems{}).Site(name); ok {
		return len(s.Members())
	}
	return f.Cluster.Size
}

// expandEntries returns one entry for each stream, bucket and consumer, replacing an entry that names a file
// with the definitions in that file. A file that defines both streams and consumers needs to be listed only
// once.
func (f *File) expandEntries(problems *Problems) (streams []Stream, consumers []Exported) {
	streamEntries := slices.Clone(f.Streams) // including buckets
	for _, b := range f.Buckets {
		if s, err := f.bucketAsStream(b); err != nil {
			problems.addAtLine(b.Line, "%v", err)
		} else {
			streamEntries = append(streamEntries, s)
		}
	}
	tooMany := func() bool { return len(streams)+len(consumers) > maxEntries }
	for _, s := range streamEntries {
		if tooMany() {
			break
		}
		file := f.readObjectFile(problems, s.Line, s.File, false /* expectConsumers */)
		streams = append(streams, s.expand(file)...)
		// Take the file's consumers too, unless 'consumers' lists the file. The next loop does the reverse.
		if !slices.ContainsFunc(f.Consumers, func(c Exported) bool { return c.File == s.File }) {
			implicit := Exported{Line: s.Line, File: s.File, Account: s.Account, Cluster: s.Cluster}
			consumers = append(consumers, implicit.expand(file)...)
		}
	}
	for _, c := range f.Consumers {
		if tooMany() {
			break
		}
		file := f.readObjectFile(problems, c.Line, c.File, true /* expectConsumers */)
		consumers = append(consumers, c.expand(file)...)
		if !slices.ContainsFunc(streamEntries, func(s Stream) bool { return s.File == c.File }) {
			implicit := Stream{Line: c.Line, File: c.File, Account: c.Account, Cluster: c.Cluster}
			streams = append(streams, implicit.expand(file)...)
		}
	}
	return streams, consumers
}

// readObjectFile reads the file that an entry names. If name is empty, it returns a single empty definition, so
// that the entry expands to itself. After a problem it returns no definitions.
func (f *File) readObjectFile(problems *Problems, line int, name string, expectConsumers bool) *objectFile {
	switch {
	case name == "" && expectConsumers:
		return &objectFile{consumers: []consumerDefinition{{settings: object{}}}}
	case name == "":
		return &objectFile{streams: []object{{}}}
	}
	content, err := spelling.ReadFile(f.path(name), maxFileBytes)
	if err != nil {
		problems.addAtLine(line, "%v", err)
		return &objectFile{}
	}
	file, err := parseObjectFile(name, content, expectConsumers)
	if err != nil {
		for mistake := range strings.SplitSeq(err.Error(), "\n") {
			problems.addAtLine(line, "%s: %s", name, mistake)
		}
		return &objectFile{}
	}
	for _, note := range file.notes {
		f.noteLeftOut(name + ": " + note)
	}
	return file
}

// expand returns a copy of s for each stream in file. The settings in s override the file's.
func (s Stream) expand(file *objectFile) (entries []Stream) {
	for _, settings := range file.streams {
		maps.Copy(settings, s.args)
		entry := s
		entry.args = settings
		entries = append(entries, entry)
	}
	return entries
}

// expand returns a copy of c for each consumer in file. The settings in c override the file's.
func (c Exported) expand(file *objectFile) (entries []Exported) {
	for _, definition := range file.consumers {
		maps.Copy(definition.settings, c.args)
		entry := c
		entry.args = definition.settings
		entry.Stream = cmp.Or(c.Stream, definition.stream)
		entries = append(entries, entry)
	}
	return entries
}

// ParseObjects returns the streams and consumers in text, which is the content of a file that 'streams' can
// name. A consumer's Stream is empty if the file does not state it.
func ParseObjects(name string, text []byte) (objects []workload.Object, err error) {
	file, err := parseObjectFile(name, text, false /* expectConsumers */)
	if err != nil {
		return nil, err
	}
	for _, s := range (Stream{File: name}).expand(file) {
		o, objectErr := new(File).streamObject(s)
		objects = append(objects, o)
		if err == nil {
			err = objectErr
		}
	}
	for i, c := range (Exported{File: name}).expand(file) {
		streamName := c.Stream
		c.Stream = cmp.Or(streamName, "unknown") // consumerObject requires a stream
		o, objectErr := new(File).consumerObject(c, i)
		o.Stream = streamName
		objects = append(objects, o)
		if err == nil {
			err = objectErr
		}
	}
	return objects, err
}
