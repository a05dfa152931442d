package experiment

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file defines the calls of a script that create, describe, update and delete streams and consumers.
//
// A script is an experiment's fixed list of client calls and faults. Each call is a struct with a compile method, which
// appends the requests for that call to the compiler. A target is "STREAM" or "STREAM/consumer".
//
// The compiler remembers two things about each target. c.lastSent has the settings that were last sent, even if the
// target has been deleted since, and its keys are the "known" targets. c.tracked has the settings that the servers are
// expected to have now (script_settings.go).
//
// A [workload.Object] is a finished stream or consumer definition, while the lower-case object is just a JSON object.

const bucketPrefix = "KV_"

var errFileInStep = errors.New("a step cannot read a file: write the settings, as in {name: ORDERS}, " +
	"or list the file under 'streams', 'consumers' or 'buckets'")

// compile adds the request that creates the stream. s.args are the JetStream settings that the user wrote.
func (s *Stream) compile(c *compiler) error {
	if s.File != "" {
		return errFileInStep
	}
	o, err := c.streamObject(*s)
	if err != nil {
		return err
	}
	o.Account, o.Cluster = s.Account, s.Cluster
	return c.create(o, s.args)
}

func (b *bucket) compile(c *compiler) error {
	s, err := c.bucketAsStream(*b)
	if err != nil {
		return err
	}
	return s.compile(c)
}

// compile adds the request that creates a consumer. Exported is a consumer's entry in an experiment file.
func (e *Exported) compile(c *compiler) error {
	if e.File != "" {
		return errFileInStep
	}
	// Use a scratch File: the plan is built several times, and each build would add the same notes again.
	// The number of steps so far serves to name an ephemeral consumer that has no name.
	o, err := new(File).consumerObject(*e, len(c.compiledSteps))
	if err != nil {
		return err
	}
	o.Account, o.Cluster = e.Account, e.Cluster
	return c.create(o, e.args)
}

// creationOrder returns the indexes of objects, with each origin before the streams that mirror or source it, and
// otherwise in their given order. A mirror or source whose origin is missing starts only at its next retry, which can
// be many seconds later.
func creationOrder(objects []workload.Object) (order []int) {
	streams := map[string][]int{} // by name, in any account
	for i, o := range objects {
		if o.StreamConfig != nil {
			streams[o.Stream] = append(streams[o.Stream], i)
		}
	}
	visited := make([]bool, len(objects)) // two streams may source each other
	var visit func(i int)
	visit = func(i int) {
		if visited[i] {
			return
		}
		visited[i] = true
		if config := objects[i].StreamConfig; config != nil {
			for _, origin := range append(slices.Clone(config.Sources), config.Mirror) {
				if origin == nil {
					continue
				}
				for _, k := range streams[origin.Name] {
					visit(k)
				}
			}
		}
		order = append(order, i)
	}
	for i := range objects {
		visit(i)
	}
	return order
}

// inlineSettings returns the JetStream settings that the experiment file itself states for o, or nil.
func (f *File) inlineSettings(o workload.Object) object {
	inAccount := func(account string) bool { return cmp.Or(account, f.Account) == cmp.Or(o.Account, f.Account) }
	for _, s := range f.Streams {
		if o.StreamConfig != nil && s.Name == o.Stream && inAccount(f.resolveAccount(s.Account)) {
			return s.args
		}
	}
	for _, c := range f.Consumers {
		if o.ConsumerConfig == nil || c.Stream != o.Stream || c.Name != load.ConsumerName(o) {
			continue
		}
		// As in readObjects, a consumer's account defaults to its stream's.
		if inAccount(cmp.Or(f.resolveAccount(c.Account), f.streamNamed(c.Stream, "", c.Cluster).Account)) {
			return c.args
		}
	}
	return nil
}

// create adds the request that creates o. The metadata comes from args, because an Object has none.
func (c *compiler) create(o workload.Object, args object) error {
	c.entry.Account = cmp.Or(o.Account, c.entry.Account) // c.entry is the script entry being compiled
	if o.Cluster != "" {
		site, ok := c.clusterTopology.Site(o.Cluster)
		if !ok || site.LeafOf != "" {
			return fmt.Errorf("%s is neither the cluster nor a gateway; a script cannot create streams on leafs", o.Cluster)
		}
		c.entry.From = cmp.Or(c.entry.From, string(site.Nodes[0].ID)) // connect to a node of that cluster
	}
	target, settings := o.Stream, asObject(o.StreamConfig)
	if o.ConsumerConfig != nil {
		target, settings = o.Stream+"/"+load.ConsumerName(o), asObject(o.ConsumerConfig)
	}
	if metadata := args["metadata"]; metadata != nil {
		settings["metadata"] = metadata
	}
	c.trackConfiguration(target, &configuration{settings: settings})
	c.sendConfig(script.CreateStream, target, settings)
	return nil
}

// sendConfig adds a request that sends the complete settings of a stream or consumer. streamAPI is the endpoint
// to use if target is a stream; a consumer is created and updated through the same endpoint.
func (c *compiler) sendConfig(streamAPI, target string, settings object) {
	c.lastSent[target] = settings
	s := apiRequest(streamAPI, target, settings)
	if stream, _, isConsumer := strings.Cut(target, "/"); isConsumer {
		s = apiRequest(script.CreateConsumer, target, object{"stream_name": stream, "config": settings})
	}
	s.Do = script.Request
	c.send(s.WithoutDefaults())
}

// trackRawRequest records a stream or consumer that a 'request' step creates or updates, so that later steps
// can name it. Its settings are unknown, so later steps cannot edit it.
func (c *compiler) trackRawRequest(call history.APICall) {
	if slices.Contains([]string{script.CreateStream, script.UpdateStream, script.CreateConsumer, script.CreateDurable},
		call.API) {
		target := strings.TrimSuffix(call.Stream+"/"+call.Consumer, "/")
		c.lastSent[target] = nil // the key alone makes the target known
		c.trackConfiguration(target, &configuration{})
	}
}

// checkKnown returns an error unless an earlier step creates target. Without this check, a step with a
// misspelled name would satisfy a 'want' that expects the object to be absent.
func (c *compiler) checkKnown(target string) error {
	if _, ok := c.lastSent[target]; ok {
		return nil
	}
	return fmt.Errorf("%q has not been created before this step; created so far: %s", target,
		cmp.Or(strings.Join(slices.Sorted(maps.Keys(c.lastSent)), ", "), script.None))
}

// findUnique returns a known target that matches, or "", and reports whether there is exactly one.
func (c *compiler) findUnique(match func(target string) bool) (target string, ok bool) {
	found := slices.DeleteFunc(slices.Collect(maps.Keys(c.lastSent)), func(t string) bool { return !match(t) })
	return cmp.Or(found...), len(found) == 1
}

// objectNamed resolves name to STREAM or STREAM/consumer. If both a stream and a consumer have that name, the
// stream wins.
func (c *compiler) objectNamed(name string) (string, error) {
	if c.checkKnown(name) == nil {
		return name, nil
	}
	return c.consumerNamed(name)
}

// consumerNamed resolves name to STREAM/consumer. The stream may be omitted if the consumer's name is unique.
func (c *compiler) consumerNamed(name string) (string, error) {
	if strings.Contains(name, "/") {
		return name, c.checkKnown(name)
	}
	switch target, ok := c.findUnique(func(t string) bool { return strings.HasSuffix(t, "/"+name) }); {
	case ok:
		return target, nil
	case target != "":
		return "", fmt.Errorf("several streams have a consumer named %s: write STREAM/%[1]s", name)
	}
	if err := c.checkKnown(name); err != nil {
		return "", err
	}
	return "", fmt.Errorf("%s is a stream, not a consumer", name)
}

// bucketNamed checks that the named key-value bucket is known. An empty name resolves to the only bucket.
func (c *compiler) bucketNamed(name string) (string, error) {
	if name != "" {
		return name, c.checkKnown(bucketPrefix + name)
	}
	stream, ok := c.findUnique(func(t string) bool {
		return strings.HasPrefix(t, bucketPrefix) && !strings.Contains(t, "/")
	})
	if !ok {
		return "", errors.New("cannot tell which bucket to use, because none or several have been created " +
			"before this step: create one, or name one with 'bucket'")
	}
	return strings.TrimPrefix(stream, bucketPrefix), nil
}

// sendStreamRequest adds a JetStream API request about a stream. It returns an error if the stream is not known.
func (c *compiler) sendStreamRequest(endpoint, stream string, body object) error {
	c.send(apiRequest(endpoint, stream, body))
	return c.checkKnown(stream)
}

// sendConsumerRequest adds a JetStream API request about a consumer.
func (c *compiler) sendConsumerRequest(endpoint, consumer string, body object) error {
	target, err := c.consumerNamed(consumer)
	c.send(apiRequest(endpoint, target, body))
	return err
}

// targetArg is embedded in the calls that operate on one stream or consumer.
type targetArg struct {
	Target string `yaml:"target,scalar" need:"true" doc:"the stream, or the consumer"`
}

type (
	info           struct{ targetArg }
	deleteStream   struct{ targetArg }
	deleteConsumer struct{ targetArg }
	backupStream   struct{ targetArg }
	restoreStream  struct{ targetArg }
)

func (i *info) compile(c *compiler) error {
	if c.checkKnown(i.Target) == nil && !strings.Contains(i.Target, "/") {
		return c.sendStreamRequest(script.StreamInfo, i.Target, object{"subjects_filter": ">", "deleted_details": true})
	}
	return c.sendConsumerRequest(script.ConsumerInfo, i.Target, nil)
}

func (d *deleteStream) compile(c *compiler) error {
	return c.sendStreamRequest(script.DeleteStream, d.Target, nil)
}
func (b *backupStream) compile(c *compiler) error {
	return c.sendStreamRequest(script.Snapshot, b.Target, nil)
}
func (r *restoreStream) compile(c *compiler) error {
	return c.sendStreamRequest(script.Restore, r.Target, nil)
}

func (d *deleteConsumer) compile(c *compiler) error {
	return c.sendConsumerRequest(script.DeleteConsumer, d.Target, nil)
}

type purge struct {
	targetArg
	Subject string `yaml:"subject" doc:"purge only this subject, which may have wildcards"`
	Keep    int    `yaml:"keep" doc:"keep this many of the newest messages"`
	Seq     *int   `yaml:"seq" doc:"purge up to this sequence, and keep that message"`
}

func (p *purge) compile(c *compiler) error {
	if isExplicitZero(p.Seq) {
		return errors.New("seq cannot be 0: sequences begin at 1; to purge all messages, leave 'seq' out")
	}
	return c.sendStreamRequest(script.Purge, p.Target, object{"filter": p.Subject, "keep": p.Keep, "seq": p.Seq})
}

type deleteMessage struct {
	targetArg
	Seq     int  `yaml:"seq" need:"true" doc:"the message's sequence"`
	NoErase bool `yaml:"no_erase" doc:"do not overwrite the message in its file"`
}

func (d *deleteMessage) compile(c *compiler) error {
	return c.sendStreamRequest(script.DeleteMessage, d.Target, object{"seq": d.Seq, "no_erase": d.NoErase})
}

type pauseConsumer struct {
	targetArg
	Pause time.Duration `yaml:"pause" need:"true" doc:"the time until the server resumes the consumer"`
}

func (p *pauseConsumer) compile(c *compiler) error {
	// The placeholder {now+5s} is replaced with a timestamp when the request is sent.
	return c.sendConsumerRequest(script.PauseConsumer, p.Target, object{"pause_until": fmt.Sprintf("{now+%v}", p.Pause)})
}

// An edit changes some settings of a stream or consumer. The API needs the complete configuration, so
// script_settings.go supplies the unchanged settings.
type edit[Settings script.StreamConfig | script.ConsumerConfig] struct {
	targetArg
	Set Settings `yaml:"set" need:"true" doc:"the settings that change, with the keys of the JetStream API"`
	arguments
}

// variants is the hook by which an entry accepts further keys (keys.go). An edit has none, but having the hook makes
// the decoder keep the keys that the user wrote in e.ownValues, so that apply sees only the changed settings.
func (*edit[Settings]) variants() (string, []variant) { return "", []variant{{}} }

// apply adds the request that updates target, with the changes merged into its current settings.
func (e *edit[Settings]) apply(c *compiler, target string) error {
	changes, _ := e.ownValues["set"].(object)
	settings, err := c.settingsForEdit(target, changes)
	if err != nil {
		return err
	}
	// An edit of something that does not exist is refused by the server, and changes nothing.
	if stream, consumer := c.splitTarget(target); c.tracked.streams[stream][consumer] != nil {
		c.trackConfiguration(target, &configuration{settings: settings})
	}
	c.sendConfig(script.UpdateStream, target, settings)
	return nil
}

type (
	editStream   struct{ edit[script.StreamConfig] }
	editConsumer struct{ edit[script.ConsumerConfig] }
)

func (e *editStream) compile(c *compiler) error { return e.apply(c, e.Target) }

func (e *editConsumer) compile(c *compiler) error {
	target, err := c.consumerNamed(e.Target)
	if err != nil {
		return err
	}
	return e.apply(c, target)
}
