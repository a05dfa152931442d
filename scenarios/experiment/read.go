package experiment

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Defaults of a file.
const (
	defaultAccount = "$G" // nats-server's name for the account of a configuration without any
	defaultSize    = 3
)

// Read reads an experiment, and the files that it names. An error of type [*Problems] has one line
// for each mistake.
func Read(path string) (*File, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the experiment: %w; 'chaos init' writes one", err)
	}
	p := &Problems{File: path}
	doc, err := p.document(content)
	if err != nil {
		return nil, syntaxError(path, err)
	}
	f := &File{}
	if doc != nil {
		p.decode(doc, reflect.ValueOf(f).Elem(), "the experiment", "")
	}
	f.Source, f.Dir, f.renamed = path, filepath.Dir(path), p.renamed
	if f.Name == "" {
		f.Name = strings.ToLower(strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)))
	}
	if err := p.err(); err != nil {
		return nil, err // what follows takes the values for granted
	}
	f.complete(p)
	return f, p.err()
}

// document returns the file's YAML document, or nil. Empty ones do not count. A second one is a
// mistake.
func (p *Problems) document(content []byte) (first *yaml.Node, err error) {
	for d := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var doc yaml.Node
		switch err := d.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return first, nil
		case err != nil:
			return nil, err
		case len(doc.Content) == 0 || doc.Content[0].Tag == "!!null":
		case first == nil:
			first = doc.Content[0]
		default:
			p.add(&doc, "a second YAML document begins here, and an experiment is one: remove the '---', or use two files")
		}
	}
}

// yamlLine finds the line in an error of the YAML parser.
var yamlLine = regexp.MustCompile(`^yaml: line ([0-9]+): (.*)`)

func syntaxError(path string, err error) error {
	if m := yamlLine.FindStringSubmatch(err.Error()); m != nil {
		line, _ := strconv.Atoi(m[1]) // digits
		return &Problems{File: path, List: []Problem{{line, m[2]}}}
	}
	return fmt.Errorf("%s: %w", path, err)
}

// complete reads the named files, and checks what one value means for another.
func (f *File) complete(p *Problems) {
	f.readConfig(p)
	f.readObjects(p)
	f.checkLoad(p)
	f.checkFaults(p)
	if f.App != nil && f.App.Health != "" {
		if u, err := url.Parse(f.App.Health); err != nil || !strings.HasPrefix(u.Scheme, "http") {
			p.at(f.App.Line, "health is not a URL such as http://127.0.0.1:8080/healthz")
		}
	}
}

func (f *File) readConfig(p *Problems) {
	if f.Cluster.Size == 0 {
		f.Cluster.Size = defaultSize
	}
	if f.Cluster.Server == "" {
		f.Cluster.Server = program.LatestServer
	}
	f.Settings = &cluster.ServerConfig{Settings: map[string]any{}, Open: true}
	if f.Cluster.Config != "" {
		var err error
		if f.Settings, f.LeftOut, err = natsconf.Read(f.path(f.Cluster.Config), f.Cluster.Account,
			f.credentials()); err != nil {
			p.at(f.Cluster.Line, "%v", err)
			return
		}
	}
	if f.Account = f.Settings.Account; f.Account == "" {
		f.Account = defaultAccount
	}
}

// credentials is the absolute path of the test clients' credentials, or "".
func (f *File) credentials() string {
	if f.Cluster.Credentials == "" {
		return ""
	}
	return f.path(f.Cluster.Credentials)
}

// path is relative to the experiment's folder.
func (f *File) path(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(f.Dir, name)
}

func (f *File) readObjects(p *Problems) {
	for _, s := range f.Streams {
		o, err := f.stream(s)
		if err != nil {
			p.at(s.Line, "%v", err)
			continue
		}
		if o.Replicas > f.Cluster.Size {
			p.at(s.Line, "%s has %d replicas, and the cluster %d nodes: change 'size'", o.Stream, o.Replicas, f.Cluster.Size)
		}
		f.Objects = append(f.Objects, o)
	}
	for _, c := range f.Consumers {
		b, err := os.ReadFile(f.path(c.File))
		if err == nil {
			var o workload.Object
			if o, err = workload.ReadConsumer(b); err == nil {
				f.Objects = append(f.Objects, o)
				f.noteDropped(c.File, b, reflect.TypeOf(*o.ConsumerConfig))
				continue
			}
			err = fmt.Errorf("%s: %w", c.File, err)
		}
		p.at(c.Line, "%v", err)
	}
}

// stream is a file, or what stands in the experiment.
func (f *File) stream(s Stream) (workload.Object, error) {
	if s.File != "" {
		b, err := os.ReadFile(f.path(s.File))
		if err != nil {
			return workload.Object{}, err
		}
		o, err := workload.ReadStream(b)
		if err != nil {
			return o, fmt.Errorf("%s: %w", s.File, err)
		}
		f.noteDropped(s.File, b, reflect.TypeOf(*o.StreamConfig))
		return o, nil
	}
	cfg := map[string]any{"name": s.Name, "subjects": s.Subjects, "num_replicas": s.Replicas}
	if s.Replicas == 0 {
		cfg["num_replicas"] = min(defaultSize, f.Cluster.Size)
	}
	for key, value := range map[string]string{"retention": s.Retention, "storage": s.Storage} {
		if value != "" {
			cfg[key] = value
		}
	}
	b, err := json.Marshal(cfg)
	if err != nil {
		return workload.Object{}, err
	}
	return workload.ReadStream(b)
}

// object returns the stream of that name, if the file has it.
func (f *File) object(stream string) *workload.Object {
	for i := range f.Objects {
		if o := &f.Objects[i]; o.Stream == stream && o.StreamConfig != nil {
			return o
		}
	}
	return nil
}

func (f *File) checkLoad(p *Problems) {
	if len(f.Load) == 0 {
		f.Load = []Load{{Do: doPublish, To: "CHAOS"}}
	}
	for _, l := range f.Load {
		o := f.object(l.To)
		if o == nil {
			continue
		}
		if why := o.Deletes(); why != "" && l.Do != doQueue {
			p.at(l.Line, "test clients cannot use %s: %s, so a lost message would not be noticed; "+
				"let them use a stream that the file does not have", l.To, why)
		}
	}
}

var errNoFault = errors.New("the experiment has no faults: add 'faults' or 'random'")

func (f *File) checkFaults(p *Problems) {
	if len(f.Faults) == 0 && f.Random == nil {
		p.at(1, "%v", errNoFault)
	}
	timed := 0
	for _, x := range f.Faults {
		f.checkTarget(p, x)
		if x.At != nil {
			timed++
		}
		if x.At != nil && (x.Then != "" || x.Repeat > 1) {
			p.at(x.Line, "a fault with 'at' cannot have 'then' or 'repeat'")
		}
	}
	if timed > 0 && timed < len(f.Faults) {
		p.at(f.Faults[0].Line, "either every fault has 'at', or none")
	}
}

// checkTarget compares the number of nodes with what the fault needs and the cluster has.
func (f *File) checkTarget(p *Problems, x Fault) {
	size, count := f.Cluster.Size, 1
	switch {
	case size == 1:
	case strings.HasPrefix(x.Target, "leader and"):
		count = 2
	case x.Target == "all":
		count = size
	case x.Target == "majority":
		count = size/2 + 1
	case x.Target == "minority":
		count = (size - 1) / 2
	case strings.HasPrefix(x.Target, "n"):
		count = len(strings.Fields(x.Target))
		for id := range strings.FieldsSeq(x.Target) {
			if id > fmt.Sprintf("n%d", size) {
				p.at(x.Line, "there is no node %s in a cluster of %d", id, size)
			}
		}
	}
	if d, _ := faults.Lookup(x.Fault); count < d.MinVictims {
		p.at(x.Line, "%s needs %d nodes, and its target is %d: use 'all', or names such as 'n1 n2'", x.Fault,
			d.MinVictims, count)
	}
}

func (p *Problems) at(line int, format string, args ...any) {
	p.List = append(p.List, Problem{max(line, 1), fmt.Sprintf(format, args...)})
}

// Notes tell what was left out of the user's configuration, streams and consumers, and which
// faults have new names.
func (f *File) Notes() []string { return slices.Concat(f.LeftOut, f.renamed) }

// Server is what the nodes run, with a path that does not depend on the working directory.
func (f *File) Server() string {
	if path := f.path(f.Cluster.Server); strings.ContainsRune(f.Cluster.Server, filepath.Separator) {
		return path
	}
	return f.Cluster.Server
}

// Errors of experiments that need a real cluster.
var (
	errApp  = errors.New("the simulation cannot run your application: use --backend docker or process")
	errSize = errors.New("the simulation has three nodes: use --backend docker or process")
)

// Simulated returns the experiment for a harness that does not see this host's files, and those that
// it needs.
func (f *File) Simulated() (experiment []byte, files map[string][]byte, err error) {
	switch {
	case f.App != nil:
		return nil, nil, errApp
	case f.Cluster.Size > defaultSize:
		return nil, nil, errSize
	}
	if path := f.Settings.Credentials; path != "" {
		b, err := os.ReadFile(path)
		if err != nil {
			return nil, nil, fmt.Errorf("read the credentials of the test clients: %w", err)
		}
		files = map[string][]byte{path: b}
	}
	experiment, err = json.Marshal(f)
	return experiment, files, err
}
