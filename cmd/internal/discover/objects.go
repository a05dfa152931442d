package discover

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// objectFile is an entry of 'streams' or 'consumers'.
type objectFile struct {
	File     string `yaml:"file"`
	Stream   string `yaml:"stream,omitempty"`
	Account  string `yaml:"account,omitempty"`
	Cluster  string `yaml:"cluster,omitempty"`
	Replicas int    `yaml:"replicas,omitempty"`

	objects []workload.Object
	source  string // for the report; "" if that names the objects already
}

// MarshalYAML writes a file without other keys as its name.
func (f objectFile) MarshalYAML() (any, error) {
	type keys objectFile
	if f.Stream+f.Account+f.Cluster == "" && f.Replicas == 0 {
		return f.File, nil
	}
	return keys(f), nil
}

func (f objectFile) streams() []workload.Object {
	return slices.DeleteFunc(slices.Clone(f.objects), func(o workload.Object) bool { return o.StreamConfig == nil })
}

var documentStart = regexp.MustCompile(`(?m)^---.*\n`)

func (d *Draft) addObjectFile(doc document) {
	objects, err := experiment.ParseObjects(doc.path, doc.text)
	switch {
	case err != nil:
		d.note(LeftOut, "%s: %v", doc.path, err)
		return
	case d.has(objectFile{objects: objects}):
		d.note(LeftOut, "%s: an earlier source has some of its %s", doc.path, describe(objects))
		return
	}
	source := doc.path
	if doc.path == standardInput { // its other documents may be secret
		docs := slices.DeleteFunc(documentStart.Split(string(doc.text), -1), func(text string) bool {
			return !nackSign.MatchString(text) && !exportSign.MatchString(text)
		})
		doc.path = d.side.write("streams.yaml", strings.Join(docs, "---\n"))
	}
	d.objects = append(d.objects, objectFile{File: d.rel(doc.path), objects: objects, source: source})
}

// has reports whether the draft has a stream or consumer of a file already.
func (d *Draft) has(file objectFile) bool {
	names := map[objectKey]bool{}
	for _, o := range file.objects {
		names[keyOf(o)] = true
	}
	return slices.ContainsFunc(d.objects, func(f objectFile) bool {
		return (f.Account == file.Account || f.Account == "" || file.Account == "") &&
			slices.ContainsFunc(f.objects, func(o workload.Object) bool { return names[keyOf(o)] })
	})
}

// objectKey tells a stream from a consumer of the same name.
type objectKey struct {
	isConsumer bool
	name       string
}

func keyOf(o workload.Object) objectKey { return objectKey{o.ConsumerConfig != nil, nameOf(o)} }

func nameOf(o workload.Object) string {
	if o.ConsumerConfig != nil {
		return strings.TrimPrefix(o.Stream+"/"+cmp.Or(o.ConsumerConfig.Durable, o.ConsumerConfig.Name), "/")
	}
	return o.Stream
}

var bucketStream = regexp.MustCompile(`^(KV|OBJ)_`)

// describe is such as "2 streams (A, B), 1 consumer (A/c)".
func describe(objects []workload.Object) string {
	names := map[string][]string{}
	for _, o := range objects {
		kind := "stream"
		if o.ConsumerConfig != nil {
			kind = "consumer"
		} else if bucketStream.MatchString(o.Stream) {
			kind = "bucket"
		}
		names[kind] = append(names[kind], bucketStream.ReplaceAllString(nameOf(o), ""))
	}
	var parts []string
	for _, kind := range []string{"stream", "bucket", "consumer"} {
		if len(names[kind]) > 0 {
			parts = append(parts, count(len(names[kind]), kind)+" ("+some(names[kind])+")")
		}
	}
	return strings.Join(parts, ", ")
}

type objectsSection struct {
	Streams   []objectFile `yaml:"streams,omitempty"`
	Consumers []objectFile `yaml:"consumers,omitempty"`
}

// objectsSection fits the files to the cluster and to each other.
func (d *Draft) objectsSection() (section objectsSection) {
	var streams []string
	size := len(d.sites[0].servers)
	for _, f := range d.objects {
		for _, o := range f.streams() {
			if streams = append(streams, o.Stream); o.Replicas > size {
				f.Replicas = size
				d.note(Guessed, "%s for the streams of %s: the cluster is too small for more", count(size, "replica"), f.File)
			}
		}
		if len(f.streams()) > 0 {
			section.Streams = append(section.Streams, f)
		}
	}
	for _, f := range d.objects {
		switch stream := f.objects[0].Stream; {
		case len(f.streams()) > 0:
			continue
		case stream == "" && len(streams) == 1:
			f.Stream = streams[0]
			d.note(Guessed, "%s belongs to the stream %s", f.File, f.Stream)
		case !slices.Contains(streams, stream):
			d.note(LeftOut, "%s: its stream is not known; add it to 'consumers' with the key 'stream'", f.File)
			continue
		}
		section.Consumers = append(section.Consumers, f)
	}
	for _, f := range slices.Concat(section.Streams, section.Consumers) {
		if f.source != "" {
			d.note(Found, "%s: %s", f.source, describe(f.objects))
		}
	}
	return section
}

// load is an entry of 'load'.
type load struct {
	Do      string `yaml:"do"`
	To      string `yaml:"to"`
	Clients int    `yaml:"clients"`
	Rate    int    `yaml:"rate"`
}

// maxLoads is how many of the user's streams get test clients.
const maxLoads = 5

// loads returns publishers for the user's streams. An application would take their messages for
// its own, so there are none beside one.
func (d *Draft) loads() (all []load) {
	if d.hasApps() {
		return nil
	}
	var idle []string
	uses := map[string]int{}
	var streams []workload.Object
	for _, f := range d.objects {
		for _, o := range f.streams() {
			streams = append(streams, o)
			uses[o.Stream]++
		}
	}
	for _, o := range streams {
		switch {
		case len(o.Origins()) > 0: // it is judged as a copy
		case len(all) == maxLoads || uses[o.Stream] > 1 || o.Refuses(nil, traffic.PayloadBytes, false) != nil:
			idle = append(idle, o.Stream)
		case strings.HasPrefix(o.Stream, "KV_"):
			all = append(all, load{"key-value", strings.TrimPrefix(o.Stream, "KV_"), 3, 10})
		case strings.HasPrefix(cmp.Or(o.Subjects...), "$"):
			idle = append(idle, o.Stream)
		default:
			all = append(all, load{"publish", o.Stream, 3, 10})
		}
	}
	if len(idle) > 0 {
		d.note(LeftOut, "test clients for %s: add them to 'load'", some(idle))
	}
	return all
}
