package experiment

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/load"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

func (f *File) readObjects(p *Problems) {
	add := func(line int, o workload.Object, err error) {
		if err != nil {
			p.at(line, "%v", err)
			return
		}
		f.Objects, f.lines = append(f.Objects, o), append(f.lines, line)
	}
	for _, s := range f.Streams {
		o, err := f.stream(s)
		o.Account, o.Cluster = f.account(s.Account), s.Cluster
		add(s.Line, o, err)
	}
	for _, c := range f.Consumers {
		o, err := f.consumer(c)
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
	return Stream{Line: l.Line, Name: name, Account: l.Account, arguments: arguments{args}}, true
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

// stream has the settings of its file, and over them those that stand in the experiment.
func (f *File) stream(s Stream) (workload.Object, error) {
	settings := object{"num_replicas": min(cluster.DefaultSize, f.sizeOf(s.Cluster))}
	if s.File != "" {
		o, err := f.exported(s.File, streamSettings, workload.ReadStream)
		if err != nil {
			return o, err
		}
		settings = asObject(o.StreamConfig)
	}
	overlay(settings, s.args, object{"name": s.Name, "subjects": s.Subjects, "num_replicas": s.Replicas,
		"retention": s.Retention, "storage": s.Storage})
	if settings["name"] == nil {
		return workload.Object{}, errors.New(`streams needs the key "name" or "file"`)
	}
	external(settings)
	b, _ := json.Marshal(settings) // plain values
	return workload.ReadStream(b)
}

func (f *File) consumer(c Exported) (workload.Object, error) {
	settings := object{}
	if c.File != "" {
		o, err := f.exported(c.File, consumerSettings, workload.ReadConsumer)
		if err != nil {
			return o, err
		}
		settings, c.Stream = asObject(o.ConsumerConfig), cmp.Or(c.Stream, o.Stream)
	}
	overlay(settings, c.args, object{"durable_name": c.Name})
	if delete(settings, "name"); settings["durable_name"] == nil || c.Stream == "" {
		return workload.Object{}, errors.New(`consumers needs the keys "stream" and "name", or "file"`)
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

// exported reads a file of the nats command.
func (f *File) exported(
	name string, config reflect.Type, read func([]byte) (workload.Object, error),
) (workload.Object, error) {
	b, err := os.ReadFile(f.path(name))
	if err != nil {
		return workload.Object{}, err
	}
	o, err := read(b)
	if err != nil {
		return o, fmt.Errorf("%s: %w", name, err)
	}
	f.noteDropped(name, b, config)
	return o, nil
}

// noteDropped notes the settings of an exported stream or consumer that the type of its
// configuration lacks.
func (f *File) noteDropped(file string, exported []byte, config reflect.Type) {
	var settings map[string]json.RawMessage
	info := struct {
		Config json.RawMessage `json:"config"`
	}{exported}
	if json.Unmarshal(exported, &info) != nil || json.Unmarshal(info.Config, &settings) != nil {
		return // reading the object has reported it
	}
	known := names(fields(config))
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		empty := slices.Contains([]string{"null", "false", "0", `""`, "{}", "[]"}, string(settings[key]))
		if !empty && !slices.Contains(known, strings.ToLower(key)) {
			f.LeftOut = append(f.LeftOut, fmt.Sprintf("%s: the setting %q is unknown, and is left out", file, key))
		}
	}
}
