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

// This file has the steps of a script that create, describe, change and delete streams and consumers.

const bucketPrefix = "KV_"

var errFileInStep = errors.New("a step takes settings, as in {name: ORDERS}; name a file above the script")

func (s *Stream) compile(c *compiler) error {
	if s.File != "" {
		return errFileInStep
	}
	o, err := c.stream(*s)
	if err != nil {
		return err
	}
	o.Account, o.Cluster = s.Account, s.Cluster
	return c.create(o, s.args)
}

func (b *bucket) compile(c *compiler) error {
	s, err := c.streamOf(*b)
	if err != nil {
		return err
	}
	return s.compile(c)
}

func (e *Exported) compile(c *compiler) error {
	if e.File != "" {
		return errFileInStep
	}
	o, err := new(File).consumer(*e, len(c.out)) // a plan is made several times, and must not repeat remarks
	if err != nil {
		return err
	}
	o.Account, o.Cluster = e.Account, e.Cluster
	return c.create(o, e.args)
}

// argumentsOf returns the settings of an object that stand in the file itself.
func (f *File) argumentsOf(o workload.Object) object {
	for _, s := range f.Streams {
		if o.StreamConfig != nil && s.Name == o.Stream {
			return s.args
		}
	}
	for _, c := range f.Consumers {
		if o.ConsumerConfig != nil && c.Stream == o.Stream && c.Name == load.ConsumerName(o) {
			return c.args
		}
	}
	return nil
}

// create takes the metadata from args, because an Object has none.
func (c *compiler) create(o workload.Object, args object) error {
	c.entry.Account = cmp.Or(o.Account, c.entry.Account)
	if o.Cluster != "" {
		site, ok := c.top.Site(o.Cluster)
		if !ok || site.LeafOf != "" {
			return fmt.Errorf("%s is neither the cluster nor a gateway; a script has no streams on leafs", o.Cluster)
		}
		c.entry.From = cmp.Or(c.entry.From, string(site.Nodes[0].ID))
	}
	target, settings := o.Stream, asObject(o.StreamConfig)
	if o.ConsumerConfig != nil {
		target, settings = o.Stream+"/"+load.ConsumerName(o), asObject(o.ConsumerConfig)
	}
	if metadata := args["metadata"]; metadata != nil {
		settings["metadata"] = metadata
	}
	c.trackConfiguration(target, &configuration{settings: settings})
	c.configure(script.CreateStream, target, settings)
	return nil
}

// configure sends all settings. A consumer has one call for its creation and its edits.
func (c *compiler) configure(ofStream, target string, settings object) {
	c.settings[target] = settings
	s := api(ofStream, target, settings)
	if stream, _, isConsumer := strings.Cut(target, "/"); isConsumer {
		s = api(script.CreateConsumer, target, object{"stream_name": stream, "config": settings})
	}
	s.Do = script.Request
	c.send(s.WithoutDefaults())
}

// noteRequest lets later steps name what the step 'request' creates. They cannot edit it.
func (c *compiler) noteRequest(call history.APICall) {
	if slices.Contains([]string{script.CreateStream, script.UpdateStream, script.CreateConsumer, script.CreateDurable},
		call.API) {
		target := strings.TrimSuffix(call.Stream+"/"+call.Consumer, "/")
		c.settings[target] = nil
		c.trackConfiguration(target, &configuration{})
	}
}

// known keeps a misspelt name from passing as an object that is rightly absent.
func (c *compiler) known(target string) error {
	if _, ok := c.settings[target]; ok {
		return nil
	}
	return fmt.Errorf("the file has not created %q so far, only: %s", target,
		cmp.Or(strings.Join(slices.Sorted(maps.Keys(c.settings)), ", "), script.None))
}

// only returns the one object that fits.
func (c *compiler) only(fits func(target string) bool) (target string, ok bool) {
	found := slices.DeleteFunc(slices.Collect(maps.Keys(c.settings)), func(t string) bool { return !fits(t) })
	return cmp.Or(found...), len(found) == 1
}

// objectNamed prefers a stream to a consumer.
func (c *compiler) objectNamed(name string) (string, error) {
	if c.known(name) == nil {
		return name, nil
	}
	return c.consumerNamed(name)
}

// consumerNamed returns STREAM/consumer.
func (c *compiler) consumerNamed(name string) (string, error) {
	if strings.Contains(name, "/") {
		return name, c.known(name)
	}
	switch target, ok := c.only(func(t string) bool { return strings.HasSuffix(t, "/"+name) }); {
	case ok:
		return target, nil
	case target != "":
		return "", fmt.Errorf("several streams have that consumer: write STREAM/%s", name)
	}
	return "", cmp.Or(c.known(name), fmt.Errorf("%s is a stream, not a consumer", name))
}

func (c *compiler) bucketNamed(name string) (string, error) {
	if name != "" {
		return name, c.known(bucketPrefix + name)
	}
	stream, ok := c.only(func(t string) bool { return strings.HasPrefix(t, bucketPrefix) && !strings.Contains(t, "/") })
	if !ok {
		return "", errors.New("the file has created no bucket so far, or several: name one with 'bucket'")
	}
	return strings.TrimPrefix(stream, bucketPrefix), nil
}

// ask adds a request about a stream.
func (c *compiler) ask(name, stream string, body object) error {
	c.send(api(name, stream, body))
	return c.known(stream)
}

func (c *compiler) askConsumer(name, consumer string, body object) error {
	target, err := c.consumerNamed(consumer)
	c.send(api(name, target, body))
	return err
}

type aimed struct {
	Target string `yaml:"target,scalar" need:"true" doc:"the stream, or the consumer"`
}

type (
	info           struct{ aimed }
	deleteStream   struct{ aimed }
	deleteConsumer struct{ aimed }
	backupStream   struct{ aimed }
	restoreStream  struct{ aimed }
)

func (i *info) compile(c *compiler) error {
	if c.known(i.Target) == nil && !strings.Contains(i.Target, "/") {
		return c.ask(script.StreamInfo, i.Target, object{"subjects_filter": ">", "deleted_details": true})
	}
	return c.askConsumer(script.ConsumerInfo, i.Target, nil)
}

func (d *deleteStream) compile(c *compiler) error  { return c.ask(script.DeleteStream, d.Target, nil) }
func (b *backupStream) compile(c *compiler) error  { return c.ask(script.Snapshot, b.Target, nil) }
func (r *restoreStream) compile(c *compiler) error { return c.ask(script.Restore, r.Target, nil) }

func (d *deleteConsumer) compile(c *compiler) error {
	return c.askConsumer(script.DeleteConsumer, d.Target, nil)
}

type purge struct {
	aimed
	Subject string `yaml:"subject" doc:"purge only this subject, which may have wildcards"`
	Keep    int    `yaml:"keep" doc:"keep so many of the newest messages"`
	Seq     *int   `yaml:"seq" doc:"purge up to this sequence, and keep that message"`
}

func (p *purge) compile(c *compiler) error {
	if isZero(p.Seq) {
		return errors.New("seq cannot be 0: sequences begin at 1; to purge all messages, leave 'seq' out")
	}
	return c.ask(script.Purge, p.Target, object{"filter": p.Subject, "keep": p.Keep, "seq": p.Seq})
}

type deleteMessage struct {
	aimed
	Seq     int  `yaml:"seq" need:"true" doc:"the message's sequence"`
	NoErase bool `yaml:"no_erase" doc:"do not overwrite the message in its file"`
}

func (d *deleteMessage) compile(c *compiler) error {
	return c.ask(script.DeleteMessage, d.Target, object{"seq": d.Seq, "no_erase": d.NoErase})
}

type pauseConsumer struct {
	aimed
	Pause time.Duration `yaml:"pause" need:"true" doc:"until the server resumes the consumer"`
}

func (p *pauseConsumer) compile(c *compiler) error {
	return c.askConsumer(script.PauseConsumer, p.Target, object{"pause_until": fmt.Sprintf("{now+%v}", p.Pause)})
}

// An edit changes some settings of a stream or consumer. See script_settings.go for the other settings.
type edit[Settings script.StreamConfig | script.ConsumerConfig] struct {
	aimed
	Set Settings `yaml:"set" need:"true" doc:"the settings that change, with the keys of the JetStream API"`
	arguments
}

func (*edit[Settings]) variants() (string, []variant) { return "", []variant{{}} }

func (e *edit[Settings]) apply(c *compiler, target string) error {
	changes, _ := e.own["set"].(object)
	settings, err := c.settingsForEdit(target, changes)
	if err != nil {
		return err
	}
	if stream, consumer := c.locate(target); c.tracked.streams[stream][consumer] != nil {
		c.trackConfiguration(target, &configuration{settings: settings})
	}
	c.configure(script.UpdateStream, target, settings)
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
