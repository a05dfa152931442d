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
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/spelling"
)

func (f *File) readObjects(p *Problems) {
	add := func(line int, o workload.Object, err error) {
		if err != nil {
			p.at(line, "%v", err)
			return
		}
		if !slices.ContainsFunc(f.Objects, func(x workload.Object) bool { return reflect.DeepEqual(x, o) }) {
			f.Objects, f.lines = append(f.Objects, o), append(f.lines, line)
		}
	}
	streams, consumers := f.entries(p)
	for _, s := range streams {
		o, err := f.stream(s)
		o.Account, o.Cluster = f.account(s.Account), s.Cluster
		add(s.Line, o, err)
	}
	for i, c := range consumers {
		o, err := f.consumer(c, i)
		if s, ok := f.implied(o.Stream); ok && err == nil {
			stream, err := f.stream(s)
			stream.Account = f.account(s.Account)
			add(s.Line, stream, err)
		}
		of := f.streamNamed(o.Stream, f.account(c.Account), c.Cluster)
		o.Account, o.Cluster = cmp.Or(f.account(c.Account), of.Account), cmp.Or(c.Cluster, of.Cluster)
		add(c.Line, o, err)
	}
}

// implied returns the stream that publishers would create, if 'streams' lacks it. Its consumers
// need it before the publishers start.
func (f *File) implied(name string) (Stream, bool) {
	at := slices.IndexFunc(f.Load, func(l Load) bool {
		return l.To == name && (l.Do == load.Publish || l.Do == load.Fill)
	})
	if at < 0 || f.streamNamed(name, "", "").StreamConfig != nil {
		return Stream{}, false
	}
	l := f.Load[at]
	args := object{"subjects": []string{strings.ToLower(name) + ".>"}, "allow_msg_ttl": l.args["ttl"] != nil}
	if subjects, ok := l.args["subjects"]; ok {
		args["subjects"] = subjects
	}
	return Stream{Line: l.Line, Name: name, Account: l.Account, arguments: arguments{args: args}}, true
}

// streamNamed returns the stream that a name means, or the zero Object. "" stands for any account
// or cluster, and the usual account goes first.
func (f *File) streamNamed(name, account, site string) (found workload.Object) {
	for _, o := range f.Objects {
		in := cmp.Or(o.Account, f.Account)
		switch {
		case o.StreamConfig == nil || o.Stream != name || cmp.Or(account, in) != in || cmp.Or(site, o.Cluster) != o.Cluster:
		case in == f.Account:
			return o
		case found.StreamConfig == nil:
			found = o
		}
	}
	return found
}

func (f *File) stream(s Stream) (workload.Object, error) {
	settings := object{}
	if s.File == "" {
		settings["num_replicas"] = min(cluster.DefaultSize, f.sizeOf(s.Cluster))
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
	external(settings)
	b, _ := json.Marshal(settings) // plain values
	return workload.ReadStream(b)
}

// consumer returns the i-th one. The name of an entry makes it durable, unless durable_name is "".
func (f *File) consumer(c Exported, i int) (workload.Object, error) {
	switch {
	case c.Stream == "" && c.File != "":
		return workload.Object{}, fmt.Errorf(`%s lacks the stream of a consumer: add "stream" to its entry in consumers`,
			c.File)
	case c.Stream == "":
		return workload.Object{}, errors.New(`consumers needs the key "stream" or "file"`)
	}
	settings := maps.Clone(c.args)
	name, _ := settings["name"].(string)
	durable, stated := settings["durable_name"].(string)
	if durable == "" && (stated || c.Name == "") {
		settings["name"] = cmp.Or(c.Name, name, fmt.Sprint("ephemeral-", i+1))
		f.remark("the consumer %s/%s is ephemeral: it has no durable name", c.Stream, settings["name"])
	} else {
		if !stated && (c.File != "" || settings["inactive_threshold"] != nil) {
			f.remark(`'name' makes the consumer %s/%s durable; for an ephemeral one add durable_name: ""`, c.Stream, c.Name)
		}
		settings["name"], settings["durable_name"] = "", cmp.Or(c.Name, durable)
	}
	b, _ := json.Marshal(object{"stream_name": c.Stream, "config": settings}) // plain values
	return workload.ReadConsumer(b)
}

// overlay copies arguments into settings, and then those of its own keys that have a value.
func overlay(settings, args, own object) {
	maps.Copy(settings, args)
	for key, value := range own {
		if !reflect.ValueOf(value).IsZero() {
			settings[key] = value
		}
	}
}

// asObject returns the keys of a configuration. Numbers keep all their digits.
func asObject(config any) object {
	var raw map[string]json.RawMessage
	b, _ := json.Marshal(config) // it was read from JSON
	_ = json.Unmarshal(b, &raw)
	settings := object{}
	for key, value := range raw {
		settings[key] = value
	}
	return settings
}

// sizeOf is the number of nodes of a cluster at the start.
func (f *File) sizeOf(name string) int {
	if s, ok := f.topology(&Problems{}).Site(name); ok {
		return len(s.Members())
	}
	return f.Cluster.Size
}

// entries returns one entry for each stream, bucket and consumer, with the settings of its file. A
// file with both streams and consumers needs to stand in only one of the lists.
func (f *File) entries(p *Problems) (streams []Stream, consumers []Exported) {
	listed := slices.Clone(f.Streams)
	for _, b := range f.Buckets {
		if s, err := f.streamOf(b); err != nil {
			p.at(b.Line, "%v", err)
		} else {
			listed = append(listed, s)
		}
	}
	full := func() bool { return len(streams)+len(consumers) > maxEntries } // the plan is refused
	for i := 0; i < len(listed) && !full(); i++ {
		s := listed[i]
		file := f.objectFile(p, s.Line, s.File, false)
		streams = append(streams, s.with(file)...)
		if !slices.ContainsFunc(f.Consumers, func(c Exported) bool { return c.File == s.File }) {
			same := Exported{Line: s.Line, File: s.File, Account: s.Account, Cluster: s.Cluster}
			consumers = append(consumers, same.with(file)...)
		}
	}
	for i := 0; i < len(f.Consumers) && !full(); i++ {
		c := f.Consumers[i]
		file := f.objectFile(p, c.Line, c.File, true)
		consumers = append(consumers, c.with(file)...)
		if !slices.ContainsFunc(listed, func(s Stream) bool { return s.File == c.File }) {
			same := Stream{Line: c.Line, File: c.File, Account: c.Account, Cluster: c.Cluster}
			streams = append(streams, same.with(file)...)
		}
	}
	return streams, consumers
}

// objectFile reads the file of an entry. Without one it returns a definition that sets nothing.
func (f *File) objectFile(p *Problems, line int, name string, ofConsumers bool) *objectFile {
	switch {
	case name == "" && ofConsumers:
		return &objectFile{consumers: []consumerOf{{settings: object{}}}}
	case name == "":
		return &objectFile{streams: []object{{}}}
	}
	content, err := spelling.ReadFile(f.path(name), maxFileBytes)
	if err != nil {
		p.at(line, "%v", err)
		return &objectFile{}
	}
	file, err := parseObjectFile(name, content, ofConsumers)
	if err != nil {
		for mistake := range strings.SplitSeq(err.Error(), "\n") {
			p.at(line, "%s: %s", name, mistake)
		}
		return &objectFile{}
	}
	for _, note := range file.notes {
		if note = name + ": " + note; !slices.Contains(f.LeftOut, note) {
			f.LeftOut = append(f.LeftOut, note)
		}
	}
	return file
}

// with returns the entry once for each stream of a file. Its own settings win.
func (s Stream) with(file *objectFile) (all []Stream) {
	for _, settings := range file.streams {
		maps.Copy(settings, s.args)
		one := s
		one.args = settings
		all = append(all, one)
	}
	return all
}

// with returns the entry once for each consumer of a file. Its own settings win.
func (c Exported) with(file *objectFile) (all []Exported) {
	for _, from := range file.consumers {
		maps.Copy(from.settings, c.args)
		one := c
		one.args, one.Stream = from.settings, cmp.Or(c.Stream, from.stream)
		all = append(all, one)
	}
	return all
}

// ParseObjects returns the streams and consumers in the text of a file that 'streams' can name.
// The name of a consumer's stream may be missing.
func ParseObjects(name string, text []byte) (objects []workload.Object, err error) {
	file, err := parseObjectFile(name, text, false)
	if err != nil {
		return nil, err
	}
	for _, s := range (Stream{File: name}).with(file) {
		o, wrong := new(File).stream(s)
		objects, err = append(objects, o), cmp.Or(err, wrong)
	}
	for i, c := range (Exported{File: name}).with(file) {
		named := c.Stream
		c.Stream = cmp.Or(named, "unknown")
		o, wrong := new(File).consumer(c, i)
		o.Stream = named
		objects, err = append(objects, o), cmp.Or(err, wrong)
	}
	return objects, err
}
