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

// This file adds the user's objects, meaning streams and consumers, to the experiment that 'chaos init' is drafting,
// and chooses the load: the traffic that test clients will send to them. Whatever is found, guessed or left out is
// noted in the report that the command prints.

// objectFile is an entry of the experiment's 'streams' or 'consumers' key.
type objectFile struct {
	File     string `yaml:"file"`
	Stream   string `yaml:"stream,omitempty"`
	Account  string `yaml:"account,omitempty"`
	Cluster  string `yaml:"cluster,omitempty"`
	Replicas int    `yaml:"replicas,omitempty"`

	objects []workload.Object
	source  string // the file's name in the report; "" if its objects were already reported
}

// MarshalYAML writes the entry as a plain file name if no other key is set.
func (f objectFile) MarshalYAML() (any, error) {
	type keys objectFile // has no MarshalYAML method, which would recurse
	if f.Stream+f.Account+f.Cluster == "" && f.Replicas == 0 {
		return f.File, nil
	}
	return keys(f), nil
}

func (f objectFile) streams() []workload.Object {
	return slices.DeleteFunc(slices.Clone(f.objects), func(o workload.Object) bool { return o.StreamConfig == nil })
}

var documentStart = regexp.MustCompile(`(?m)^---.*\n`)

// addObjectFile adds a file of stream or consumer definitions, unless it is invalid or repeats a known object.
func (d *Draft) addObjectFile(doc document) {
	objects, err := experiment.ParseObjects(doc.path, doc.text)
	switch {
	case err != nil:
		d.note(LeftOut, "%s: %v", doc.path, err)
		return
	case d.hasAnyObject(objectFile{objects: objects}):
		d.note(LeftOut, "%s: an earlier source already defines some of its %s", doc.path, describe(objects))
		return
	}
	source := doc.path
	if doc.path == standardInput { // save only the definitions: other documents may contain secrets
		docs := slices.DeleteFunc(documentStart.Split(string(doc.text), -1), func(text string) bool {
			// Keep the Kubernetes resources of NACK, the JetStream controller, and exported JetStream definitions.
			return !nackPattern.MatchString(text) && !exportPattern.MatchString(text)
		})
		doc.path = d.supportDir.write("streams.yaml", strings.Join(docs, "---\n"))
	}
	d.objects = append(d.objects, objectFile{File: d.rel(doc.path), objects: objects, source: source})
}

// hasAnyObject reports whether the draft already has any of the file's streams or consumers. An unspecified
// account matches every account.
func (d *Draft) hasAnyObject(file objectFile) bool {
	names := map[objectKey]bool{}
	for _, o := range file.objects {
		names[keyOf(o)] = true
	}
	return slices.ContainsFunc(d.objects, func(f objectFile) bool {
		mayShareAccount := f.Account == file.Account || f.Account == "" || file.Account == ""
		return mayShareAccount && slices.ContainsFunc(f.objects, func(o workload.Object) bool { return names[keyOf(o)] })
	})
}

// objectKey distinguishes a stream from a consumer of the same name.
type objectKey struct {
	isConsumer bool
	name       string
}

func keyOf(o workload.Object) objectKey { return objectKey{o.ConsumerConfig != nil, nameOf(o)} }

// nameOf returns STREAM for a stream, and STREAM/CONSUMER for a consumer whose stream is known.
func nameOf(o workload.Object) string {
	if o.ConsumerConfig != nil {
		return strings.TrimPrefix(o.Stream+"/"+cmp.Or(o.ConsumerConfig.Durable, o.ConsumerConfig.Name), "/")
	}
	return o.Stream
}

var bucketStream = regexp.MustCompile(`^(KV|OBJ)_`)

// describe summarises objects, for example as "2 streams (A, B), 1 consumer (A/c)".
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
			parts = append(parts, plural(len(names[kind]), kind)+" ("+listNames(names[kind])+")")
		}
	}
	return strings.Join(parts, ", ")
}

type objectsSection struct {
	Streams   []objectFile `yaml:"streams,omitempty"`
	Consumers []objectFile `yaml:"consumers,omitempty"`
}

// objectsSection builds the 'streams' and 'consumers' keys. It caps replica counts at the cluster size, assigns
// a consumer without a stream to the only stream, and drops consumers whose stream is unknown.
func (d *Draft) objectsSection() (section objectsSection) {
	var streams []string
	for _, f := range d.objects {
		for _, o := range f.streams() {
			streams = append(streams, o.Stream)
		}
		if len(f.streams()) > 0 {
			section.Streams = append(section.Streams, d.withCappedReplicas(f))
		}
	}
	for _, f := range d.objects {
		switch stream := f.objects[0].Stream; {
		case len(f.streams()) > 0: // listed under 'streams' above
			continue
		case stream == "" && len(streams) == 1:
			f.Stream = streams[0]
			d.note(Guessed, "%s belongs to the stream %s", f.File, f.Stream)
		case !slices.Contains(streams, stream):
			d.note(LeftOut, "%s: the consumer's stream was not found; add the file to 'consumers', and name the stream "+
				"with the key 'stream'", f.File)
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

// siteOf returns the site in which a run creates a stream of the file f. As in [workload.Object.PlacedIn], the entry's
// 'cluster' key takes precedence over the stream's placement, and a placement in an unknown cluster is ignored.
func (d *Draft) siteOf(f objectFile, stream workload.Object) *site {
	name := f.Cluster
	if placement := stream.StreamConfig.Placement; name == "" && placement != nil {
		name = placement.Cluster
	}
	for _, c := range d.sites {
		if name != "" && c.name == name {
			return c
		}
	}
	return d.sites[0]
}

// load is an entry of the experiment's 'load' key.
type load struct {
	Do      string `yaml:"do"`
	To      string `yaml:"to"`
	Clients int    `yaml:"clients"`
	Rate    int    `yaml:"rate"`
}

// newLoad returns a light load of the kind do on a stream or bucket.
func newLoad(do, to string) load { return load{Do: do, To: to, Clients: 3, Rate: 10} }

// maxLoads is how many of the user's streams get test clients.
const maxLoads = 5

// loads returns test clients that write to the user's streams and key-value buckets. It returns none if there
// is an application, which would consume the test messages as if they were real.
func (d *Draft) loads() (loads []load) {
	if d.hasApps() {
		return nil
	}
	var idle []string
	definitions := map[string]int{} // by name; several accounts may have a stream of the same name
	var streams []workload.Object
	for _, f := range d.objects {
		for _, o := range f.streams() {
			streams = append(streams, o)
			definitions[o.Stream]++
		}
	}
	for _, o := range streams {
		switch {
		case len(o.Origins()) > 0: // a mirror or sourcing stream is checked against its origins
		// A load names its stream, so the name must be unique. Refuses reports settings, such as no_ack, that rule out
		// test messages; nil and false mean any subject and no TTL.
		case len(loads) == maxLoads || definitions[o.Stream] > 1 || o.Refuses(nil, traffic.PayloadBytes, false) != nil:
			idle = append(idle, o.Stream)
		case strings.HasPrefix(o.Stream, "KV_"):
			loads = append(loads, newLoad("key-value", strings.TrimPrefix(o.Stream, "KV_")))
		case strings.HasPrefix(cmp.Or(o.Subjects...), "$"): // a reserved subject, as in an object store
			idle = append(idle, o.Stream)
		default:
			loads = append(loads, newLoad("publish", o.Stream))
		}
	}
	if len(idle) > 0 {
		d.note(LeftOut, "test clients for %s: add them to 'load'", listNames(idle))
	}
	return loads
}
