package experiment

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// A call is the arguments of a step that a client takes. It adds at least one step, or fails.
type call interface{ compile(c *compiler) error }

var calls = map[string]reflect.Type{
	"publish":     reflect.TypeFor[publish](),
	"put":         reflect.TypeFor[put](),
	"delete":      reflect.TypeFor[deleteKey](),
	"get":         reflect.TypeFor[get](),
	"fetch":       reflect.TypeFor[fetch](),
	"ack":         reflect.TypeFor[ack](),
	"subscribe":   reflect.TypeFor[subscribe](),
	"received":    reflect.TypeFor[received](),
	"unsubscribe": reflect.TypeFor[unsubscribe](),
	"request":     reflect.TypeFor[request](),

	"stream":          reflect.TypeFor[Stream](),
	"bucket":          reflect.TypeFor[bucket](),
	"consumer":        reflect.TypeFor[Exported](),
	"info":            reflect.TypeFor[info](),
	"edit-stream":     reflect.TypeFor[editStream](),
	"edit-consumer":   reflect.TypeFor[editConsumer](),
	"pause-consumer":  reflect.TypeFor[pauseConsumer](),
	"purge":           reflect.TypeFor[purge](),
	"delete-message":  reflect.TypeFor[deleteMessage](),
	"delete-stream":   reflect.TypeFor[deleteStream](),
	"delete-consumer": reflect.TypeFor[deleteConsumer](),
	"backup-stream":   reflect.TypeFor[backupStream](),
	"restore-stream":  reflect.TypeFor[restoreStream](),
}

// api returns a request to the JetStream API about STREAM or STREAM/consumer. It leaves out the zeros of its body.
func api(name, target string, body object) script.Step {
	s, given := script.Step{Subject: "$JS.API." + name + "." + strings.Replace(target, "/", ".", 1)}, object{}
	if overlay(given, nil, body); len(given) > 0 {
		text, _ := json.Marshal(given) // plain values
		s.Data = string(text)
	}
	return s
}

// isZero reports whether a key is given as 0. Such a key must not silently get the meaning of an absent key.
func isZero[T int | time.Duration](value *T) bool { return value != nil && *value == 0 }

// messages has the keys that publishes and puts share.
type messages struct {
	Count   *int              `yaml:"count" doc:"so many, one after the other; ${N} is the number of each, from 1"`
	Size    *int              `yaml:"size" doc:"bytes of each; dots come before the data"`
	TTL     string            `yaml:"ttl" doc:"the header Nats-TTL"`
	Headers map[string]string `yaml:"headers" doc:"further headers"`
}

// maxPayloadBytes limits the payloads of a script, without their padding. The history has a payload once for each time
// that it is sent or read, and no proof can be written if the history exceeds 512 MiB.
const maxPayloadBytes = 64 << 20

// send gives each message a payload of its own, unless there is data.
func (m messages) send(c *compiler, do script.Kind, subject string, data *payload, own map[string]string) error {
	count := *cmp.Or(m.Count, new(1))
	if count < 1 || count > script.MaxSteps {
		return fmt.Errorf("count is 1 to %d", script.MaxSteps)
	}
	own["Nats-TTL"] = m.TTL
	maps.DeleteFunc(own, func(_, value string) bool { return value == "" })
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		if value, set := own[name]; set && value != m.Headers[name] {
			return fmt.Errorf("this step sets the header %s to %q already: remove that header from 'headers'",
				name, value)
		}
	}
	maps.Copy(own, m.Headers)
	for n := range count {
		number := strings.NewReplacer("${N}", strconv.Itoa(n+1)).Replace
		s := script.Step{Do: do, Subject: number(subject), Header: map[string][]string{},
			Data: number(string(*cmp.Or(data, new(payload(fmt.Sprint("m-", len(c.out)+1))))))}
		for name, value := range own {
			s.Header[number(name)] = []string{number(value)}
		}
		if c.payloadBytes += len(s.Data); c.payloadBytes > maxPayloadBytes {
			return fmt.Errorf("the payloads of a script have up to %d MiB in all, because the proof records them: make "+
				"large messages with 'size', whose padding is not recorded", maxPayloadBytes>>20)
		}
		if m.Size != nil {
			s.Padding = *m.Size - len(s.Data)
		}
		if s.Padding < 0 {
			return fmt.Errorf("size is %d, but the payload %.40q has %d bytes: raise 'size', or give a shorter payload",
				*m.Size, s.Data, len(s.Data))
		}
		c.send(s)
	}
	return nil
}

type publish struct {
	Subject string   `yaml:"subject,scalar" need:"true" doc:"of the message"`
	Data    *payload `yaml:"data" doc:"the payload; default: one that no other message has"`
	ID      string   `yaml:"id" doc:"the header Nats-Msg-Id"`
	Core    bool     `yaml:"core" doc:"ask for no ack"`
	messages
}

func (p *publish) compile(c *compiler) error {
	do := script.Request
	if p.Core {
		do = script.Send
	}
	return p.send(c, do, p.Subject, p.Data, map[string]string{"Nats-Msg-Id": p.ID})
}

// A change is one of a key.
type change struct {
	Key      string `yaml:"key,scalar" need:"true" doc:"in the bucket"`
	Bucket   string `yaml:"bucket" doc:"default: the only one"`
	Revision *int   `yaml:"revision" doc:"that the key must have; 0 for none"`
	messages
}

func (k change) write(c *compiler, value *payload, header map[string]string) error {
	name, err := c.bucketNamed(k.Bucket)
	if err != nil {
		return err
	}
	if k.Revision != nil {
		header["Nats-Expected-Last-Subject-Sequence"] = strconv.Itoa(*k.Revision)
	}
	return k.send(c, script.Request, keySubject(name, k.Key), value, header)
}

func keySubject(bucket, key string) string { return "$KV." + bucket + "." + key }

type put struct {
	change
	Value *payload `yaml:"value" doc:"default: one that no other put has"`
}

func (p *put) compile(c *compiler) error { return p.write(c, p.Value, map[string]string{}) }

type deleteKey struct {
	change
	Purge bool `yaml:"purge" doc:"also remove its history"`
}

func (d *deleteKey) compile(c *compiler) error {
	if d.Purge {
		return d.write(c, new(payload("")), map[string]string{"KV-Operation": "PURGE", "Nats-Rollup": "sub"})
	}
	return d.write(c, new(payload("")), map[string]string{"KV-Operation": "DEL"})
}

type get struct {
	Key     string `yaml:"key,scalar" doc:"its last value"`
	Bucket  string `yaml:"bucket" doc:"default: the only one"`
	Stream  string `yaml:"stream" doc:"in the place of a bucket"`
	Seq     *int   `yaml:"seq" doc:"the message with this sequence"`
	Subject string `yaml:"subject" doc:"the last message on it; with seq, the first from there on"`
	Direct  bool   `yaml:"direct" doc:"any replica may answer"`
}

func (g *get) compile(c *compiler) error {
	stream, subject, name := g.Stream, g.Subject, script.Get
	switch {
	case isZero(g.Seq):
		return errors.New("seq cannot be 0: sequences begin at 1; for the last message, leave 'seq' out")
	case g.Key != "" && g.Stream+g.Subject == "":
		bucket, err := c.bucketNamed(g.Bucket)
		if err != nil {
			return err
		}
		stream, subject = bucketPrefix+bucket, keySubject(bucket, g.Key)
	case g.Key+g.Bucket != "", g.Stream == "", g.Seq == nil && g.Subject == "":
		return errors.New("get takes a 'key', or a 'stream' with 'seq' or 'subject'")
	}
	if g.Direct {
		name = script.DirectGet
	}
	if g.Seq != nil {
		return c.ask(name, stream, object{"seq": *g.Seq, "next_by_subj": subject})
	}
	return c.ask(name, stream, object{"last_by_subj": subject})
}

// acks are the payloads of the words of 'ack'.
var acks = map[string]string{"false": "", "true": "+ACK", "nak": "-NAK", "term": "+TERM", "progress": "+WPI"}

type fetch struct {
	Consumer string         `yaml:"consumer,scalar" need:"true" doc:"its name, or STREAM/name"`
	Batch    *int           `yaml:"batch" doc:"the most messages; default: 1"`
	MaxBytes int            `yaml:"max_bytes" doc:"the most bytes"`
	Expires  *time.Duration `yaml:"expires" doc:"how long it waits for them; default: 2s"`
	NoWait   bool           `yaml:"no_wait" doc:"take only those that are there"`
	Group    string         `yaml:"group" doc:"a priority group"`
	Ack      string         `yaml:"ack" words:"ack" doc:"the answer to each; default: false"`
}

func (f *fetch) compile(c *compiler) error {
	switch {
	case isZero(f.Batch):
		return errors.New("batch cannot be 0: a fetch asks for at least 1 message")
	case isZero(f.Expires) && !f.NoWait:
		return errors.New("expires cannot be 0s, because the fetch might never end: give a longer time, or write " +
			"'no_wait: true' to take only the messages that are there")
	}
	target, err := c.consumerNamed(f.Consumer)
	var expires time.Duration
	if f.Expires != nil {
		expires = *f.Expires
	} else if !f.NoWait {
		expires = 2 * time.Second
	}
	s := api(script.Pull, target, object{"batch": *cmp.Or(f.Batch, new(1)), "max_bytes": f.MaxBytes,
		"expires": expires, "no_wait": f.NoWait, "group": f.Group})
	s.Ack = acks[f.Ack]
	c.send(s)
	return err
}

type ack struct {
	Consumer string        `yaml:"consumer" need:"true" doc:"its name, or STREAM/name"`
	Seq      []uint64      `yaml:"seq,single" need:"true" doc:"the stream sequences of delivered messages"`
	As       string        `yaml:"as" words:"ack" doc:"nak, term or progress; default: a plain ack"`
	Delay    time.Duration `yaml:"delay" doc:"of a nak"`
}

func (a *ack) compile(c *compiler) error {
	data := acks[cmp.Or(a.As, "true")]
	switch {
	case len(a.Seq) == 0 || data == "":
		return errors.New("this step would send nothing")
	case a.Delay > 0 && a.As != "nak":
		return errors.New("'delay' needs 'as: nak'")
	case a.Delay > 0:
		data += fmt.Sprintf(` {"delay":%d}`, a.Delay)
	}
	target, err := c.consumerNamed(a.Consumer)
	for _, seq := range a.Seq {
		c.send(script.Step{Subject: "$JS.ACK." + strings.Replace(target, "/", ".", 1), Seq: seq, Data: data})
	}
	return err
}

type subscription struct {
	Subject string `yaml:"subject,scalar" need:"true" doc:"such as the deliver_subject of a push consumer"`
}

type subscribe struct {
	subscription
	Queue string `yaml:"queue" doc:"a queue group"`
	Ack   string `yaml:"ack" words:"ack" doc:"the answer to each delivery; default: false"`
}

func (s *subscribe) compile(c *compiler) error {
	c.send(script.Step{Do: script.Subscribe, Subject: s.Subject, Queue: s.Queue, Ack: acks[s.Ack]})
	return nil
}

type (
	received    struct{ subscription }
	unsubscribe struct{ subscription }
)

func (r *received) compile(c *compiler) error    { return r.use(c, script.Received) }
func (u *unsubscribe) compile(c *compiler) error { return u.use(c, script.Unsubscribe) }

func (s subscription) use(c *compiler, do script.Kind) error {
	subscribes := func(o script.Step) bool { return o.Do == script.Subscribe && o.Subject == s.Subject }
	if !slices.ContainsFunc(c.out, subscribes) {
		return fmt.Errorf("no earlier step subscribes to %s", s.Subject)
	}
	c.send(script.Step{Do: do, Subject: s.Subject})
	return nil
}

type request struct {
	Subject string            `yaml:"subject,scalar" need:"true" doc:"such as $JS.API.STREAM.NAMES"`
	Body    object            `yaml:"body" doc:"sent as JSON"`
	Data    payload           `yaml:"data" doc:"sent as it is"`
	Headers map[string]string `yaml:"headers" doc:"of the request"`

	body *yaml.Node // in the place of Body: its keys depend on the subject
}

func (r *request) compile(c *compiler) error {
	s := script.Step{Do: script.Request, Subject: r.Subject, Data: string(r.Data)}
	if r.body != nil {
		if r.Data != "" {
			return errors.New("a request has 'body' or 'data', not both")
		}
		form := cmp.Or(script.FormOf(s.Call().API).Request, reflect.TypeFor[object]())
		text, _ := json.Marshal(c.problems.decode(r.body, reflect.New(form).Elem(), field{name: "body"})) // plain values
		s.Data = string(text)
	}
	c.noteRequest(s.Call())
	return messages{Headers: r.Headers}.send(c, s.Do, s.Subject, new(payload(s.Data)), map[string]string{})
}
