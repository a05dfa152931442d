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

// This file defines the calls of a script that publish and read messages. Each call is a struct whose tags define
// its keys, and whose compile method translates it to NATS protocol operations. For example, "put: colour" becomes
// a request to $KV.BUCKET.colour. The calls that manage streams and consumers are in script_objects.go.
//
// A script is an experiment's fixed list of client calls and faults. In the struct tags, "scalar" marks the key that
// a plain string stands for ("- publish: orders.new"), "single" a list that may be written as one value, "need" a
// required key, and "words" names the set of allowed values.

// A call holds the arguments of a script entry that a client performs. Its compile method adds at least one
// step to the compiler's output, or returns an error.
type call interface{ compile(c *compiler) error }

// callTypes maps the verb of each call to the struct that its arguments are decoded into.
var callTypes = map[string]reflect.Type{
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

// apiRequest returns a step that calls the named JetStream API endpoint for target, which is STREAM or
// STREAM/consumer. Zero values are omitted from the body.
func apiRequest(name, target string, body object) script.Step {
	s := script.Step{Subject: "$JS.API." + name + "." + strings.Replace(target, "/", ".", 1)}
	given := object{}
	overlay(given, nil, body) // copies the non-zero values
	if len(given) > 0 {
		text, _ := json.Marshal(given) // cannot fail: decoded values
		s.Data = string(text)
	}
	return s
}

// isExplicitZero reports whether an optional key is present with the value 0. Callers reject such a value,
// because it would otherwise silently behave like an omitted key.
func isExplicitZero[T int | time.Duration](value *T) bool { return value != nil && *value == 0 }

// messageOptions holds the keys that publish, put and delete share.
type messageOptions struct {
	Count   *int              `yaml:"count" doc:"the number of messages; ${N} is each message's number, from 1"`
	Size    *int              `yaml:"size" doc:"the payload size in bytes; dots are put before the data as padding"`
	TTL     string            `yaml:"ttl" doc:"the header Nats-TTL"`
	Headers map[string]string `yaml:"headers" doc:"further headers"`
}

// maxPayloadBytes limits the payloads of a script, without their padding, and separately its subjects and headers. The
// run's history has a message once for each time that it is sent or read, and no proof (the run's result file) can be
// written if the history exceeds 512 MiB.
const maxPayloadBytes = 64 << 20

// headerOverhead is roughly the memory that a header takes besides its name and value.
const headerOverhead = 64

var errTooLarge = fmt.Errorf("the script's payloads, or its subjects and headers, exceed the %d MiB that the proof "+
	"can record: make large messages with 'size', whose padding is not recorded", maxPayloadBytes>>20)

// countBytes adds the size of a step to the compiler's totals.
func (c *compiler) countBytes(s script.Step) {
	c.payloadBytes += len(s.Data) + len(s.Fault.Args)
	c.envelopeBytes += len(s.Subject) + len(s.Queue) + len(s.Stream)
	for name, values := range s.Header {
		c.envelopeBytes += headerOverhead + len(name) + len(values[0])
	}
}

func (c *compiler) isTooLarge() bool { return max(c.payloadBytes, c.envelopeBytes) > maxPayloadBytes }

// send adds one step for each of the m.Count messages, replacing ${N} with the message's number. If data is
// nil, each message gets a unique payload such as "m-12". headers holds the headers that the call itself sets;
// send modifies it.
func (m messageOptions) send(c *compiler, kind script.Kind, subject string, data *payload,
	headers map[string]string) error {
	count := *cmp.Or(m.Count, new(1))
	if count < 1 || count > script.MaxSteps {
		return fmt.Errorf("count cannot be %d: use 1 to %d", count, script.MaxSteps)
	}
	headers["Nats-TTL"] = m.TTL
	maps.DeleteFunc(headers, func(_, value string) bool { return value == "" })
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		if value, set := headers[name]; set && value != m.Headers[name] {
			return fmt.Errorf("this step sets the header %s to %q already: remove that header from 'headers'",
				name, value)
		}
	}
	maps.Copy(headers, m.Headers)
	for n := range count {
		expandCounter := strings.NewReplacer("${N}", strconv.Itoa(n+1)).Replace
		text := fmt.Sprint("m-", len(c.compiledSteps)+1) // c.compiledSteps has the steps so far
		if data != nil {
			text = string(*data)
		}
		s := script.Step{Do: kind, Subject: expandCounter(subject), Header: map[string][]string{}, Data: expandCounter(text)}
		for name, value := range headers {
			s.Header[expandCounter(name)] = []string{expandCounter(value)}
		}
		if m.Size != nil {
			s.Padding = *m.Size - len(s.Data)
		}
		if s.Padding < 0 {
			return fmt.Errorf("size is %d, but the payload %.40q has %d bytes: raise 'size', or give a shorter payload",
				*m.Size, s.Data, len(s.Data))
		}
		if c.send(s); c.isTooLarge() {
			return errTooLarge
		}
	}
	return nil
}

// publish is the call that sends messages to a subject.
type publish struct {
	Subject string   `yaml:"subject,scalar" need:"true" doc:"the subject to publish to"`
	Data    *payload `yaml:"data" doc:"the payload; default: a unique payload"`
	ID      string   `yaml:"id" doc:"the header Nats-Msg-Id"`
	Core    bool     `yaml:"core" doc:"publish with core NATS, without waiting for an ack"`
	messageOptions
}

func (p *publish) compile(c *compiler) error {
	do := script.Request
	if p.Core {
		do = script.Send
	}
	return p.send(c, do, p.Subject, p.Data, map[string]string{"Nats-Msg-Id": p.ID})
}

// keyWrite holds the keys that put and delete share.
type keyWrite struct {
	Key      string `yaml:"key,scalar" need:"true" doc:"the key's name"`
	Bucket   string `yaml:"bucket" doc:"the key's bucket; default: the only bucket"`
	Revision *int   `yaml:"revision" doc:"the revision that the key must have; 0 if it must not exist"`
	messageOptions
}

// write adds the publishes that write value to the key, as a key-value client would send them.
func (k keyWrite) write(c *compiler, value *payload, header map[string]string) error {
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
	keyWrite
	Value *payload `yaml:"value" doc:"the value; default: a unique value"`
}

func (p *put) compile(c *compiler) error { return p.write(c, p.Value, map[string]string{}) }

type deleteKey struct {
	keyWrite
	Purge bool `yaml:"purge" doc:"also remove the key's history"`
}

func (d *deleteKey) compile(c *compiler) error {
	if d.Purge {
		return d.write(c, new(payload("")), map[string]string{"KV-Operation": "PURGE", "Nats-Rollup": "sub"})
	}
	return d.write(c, new(payload("")), map[string]string{"KV-Operation": "DEL"})
}

// get is the call that reads one stored message, by key from a bucket, or by sequence or subject from a stream.
type get struct {
	Key     string `yaml:"key,scalar" doc:"the key whose last value is read"`
	Bucket  string `yaml:"bucket" doc:"the key's bucket; default: the only bucket"`
	Stream  string `yaml:"stream" doc:"the stream to read, instead of a bucket"`
	Seq     *int   `yaml:"seq" doc:"the message with this sequence"`
	Subject string `yaml:"subject" doc:"the last message on this subject; with seq, the first at or after seq"`
	Direct  bool   `yaml:"direct" doc:"use a direct get, which any replica may answer"`
}

func (g *get) compile(c *compiler) error {
	stream, subject := g.Stream, g.Subject
	switch {
	case isExplicitZero(g.Seq):
		return errors.New("seq cannot be 0: sequences begin at 1; for the last message, leave 'seq' out")
	case g.Key != "" && g.Stream == "" && g.Subject == "":
		bucket, err := c.bucketNamed(g.Bucket)
		if err != nil {
			return err
		}
		stream, subject = bucketPrefix+bucket, keySubject(bucket, g.Key)
	case g.Key != "", g.Bucket != "", g.Stream == "", g.Seq == nil && g.Subject == "": // a mix of both forms, or neither
		return errors.New("get takes a 'key', or a 'stream' with 'seq' or 'subject'")
	}
	endpoint := script.Get
	if g.Direct {
		endpoint = script.DirectGet
	}
	if g.Seq != nil {
		return c.sendStreamRequest(endpoint, stream, object{"seq": *g.Seq, "next_by_subj": subject})
	}
	return c.sendStreamRequest(endpoint, stream, object{"last_by_subj": subject})
}

// ackPayloads maps each value of the key 'ack' to the payload of the acknowledgement. "" means that none is
// sent.
var ackPayloads = map[string]string{"false": "", "true": "+ACK", "nak": "-NAK", "term": "+TERM", "progress": "+WPI"}

// defaultFetchExpiry is how long a fetch waits for messages if it has neither 'expires' nor 'no_wait'.
const defaultFetchExpiry = 2 * time.Second

// fetch is the call that sends one pull request to a consumer.
type fetch struct {
	Consumer string         `yaml:"consumer,scalar" need:"true" doc:"the consumer's name, or STREAM/name"`
	Batch    *int           `yaml:"batch" doc:"the maximum number of messages; default: 1"`
	MaxBytes int            `yaml:"max_bytes" doc:"the maximum number of bytes"`
	Expires  *time.Duration `yaml:"expires" doc:"how long to wait for messages; default: 2s"`
	NoWait   bool           `yaml:"no_wait" doc:"take only the messages that are available now"`
	Group    string         `yaml:"group" doc:"a priority group"`
	Ack      string         `yaml:"ack" words:"ack" doc:"how to ack each message; default: false"`
}

func (f *fetch) compile(c *compiler) error {
	switch {
	case isExplicitZero(f.Batch):
		return errors.New("batch cannot be 0: a fetch asks for at least 1 message")
	case isExplicitZero(f.Expires) && !f.NoWait:
		return errors.New("expires cannot be 0s, because the fetch might never end: give a longer time, or write " +
			"'no_wait: true' to take only the messages that are there")
	}
	target, err := c.consumerNamed(f.Consumer)
	var expires time.Duration
	if f.Expires != nil {
		expires = *f.Expires
	} else if !f.NoWait {
		expires = defaultFetchExpiry
	}
	s := apiRequest(script.Pull, target, object{"batch": *cmp.Or(f.Batch, new(1)), "max_bytes": f.MaxBytes,
		"expires": expires, "no_wait": f.NoWait, "group": f.Group})
	s.Ack = ackPayloads[f.Ack]
	c.send(s)
	return err
}

// ack is the call that responds to messages that a consumer has delivered earlier.
type ack struct {
	Consumer string        `yaml:"consumer" need:"true" doc:"the consumer's name, or STREAM/name"`
	Seq      []uint64      `yaml:"seq,single" need:"true" doc:"the stream sequences of delivered messages"`
	As       string        `yaml:"as" words:"ack" doc:"nak, term or progress; default: a plain ack"`
	Delay    time.Duration `yaml:"delay" doc:"the redelivery delay of a nak"`
}

func (a *ack) compile(c *compiler) error {
	data := ackPayloads[cmp.Or(a.As, "true")]
	switch {
	case len(a.Seq) == 0 || data == "":
		return errors.New("this step would send nothing: 'seq' must not be empty, and 'as' must not be false")
	case a.Delay > 0 && a.As != "nak":
		return errors.New("'delay' needs 'as: nak'")
	case a.Delay > 0:
		data += fmt.Sprintf(` {"delay":%d}`, a.Delay)
	}
	target, err := c.consumerNamed(a.Consumer)
	for _, seq := range a.Seq {
		// The real ack subject is known only at run time, so the step names the consumer and the stream sequence.
		c.send(script.Step{Subject: "$JS.ACK." + strings.Replace(target, "/", ".", 1), Seq: seq, Data: data})
		if c.isTooLarge() {
			return errTooLarge
		}
	}
	return err
}

// subscription holds the key that subscribe, received and unsubscribe share.
type subscription struct {
	Subject string `yaml:"subject,scalar" need:"true" doc:"a subject, such as a push consumer's deliver_subject"`
}

type subscribe struct {
	subscription
	Queue string `yaml:"queue" doc:"a queue group"`
	Ack   string `yaml:"ack" words:"ack" doc:"how to ack each delivery; default: false"`
}

func (s *subscribe) compile(c *compiler) error {
	c.send(script.Step{Do: script.Subscribe, Subject: s.Subject, Queue: s.Queue, Ack: ackPayloads[s.Ack]})
	return nil
}

type (
	received    struct{ subscription }
	unsubscribe struct{ subscription }
)

func (r *received) compile(c *compiler) error    { return r.addStep(c, script.Received) }
func (u *unsubscribe) compile(c *compiler) error { return u.addStep(c, script.Unsubscribe) }

// addStep adds a step that refers to the subscription, which an earlier step must have created.
func (s subscription) addStep(c *compiler, kind script.Kind) error {
	subscribes := func(o script.Step) bool { return o.Do == script.Subscribe && o.Subject == s.Subject }
	if !slices.ContainsFunc(c.compiledSteps, subscribes) {
		return fmt.Errorf("no earlier step subscribes to %s", s.Subject)
	}
	c.send(script.Step{Do: kind, Subject: s.Subject})
	return nil
}

// request is the call that sends an arbitrary request.
type request struct {
	Subject string            `yaml:"subject,scalar" need:"true" doc:"a subject, such as $JS.API.STREAM.NAMES"`
	Body    object            `yaml:"body" doc:"the payload, sent as JSON"`
	Data    payload           `yaml:"data" doc:"the payload, sent unchanged"`
	Headers map[string]string `yaml:"headers" doc:"the request's headers"`

	body *yaml.Node // decoded in compile because its keys depend on the subject; Body serves only the schema
}

func (r *request) compile(c *compiler) error {
	s := script.Step{Do: script.Request, Subject: r.Subject, Data: string(r.Data)}
	if r.body != nil {
		if r.Data != "" {
			return errors.New("a request has 'body' or 'data', not both")
		}
		// Decode the body as the request type of its JetStream API endpoint, or as any JSON object if there is none.
		form := cmp.Or(script.APITypesOf(s.Call().API).Request, reflect.TypeFor[object]())
		text, _ := json.Marshal(c.problems.decode(r.body, reflect.New(form).Elem(), field{name: "body"})) // cannot fail
		s.Data = string(text)
	}
	c.trackRawRequest(s.Call())
	return messageOptions{Headers: r.Headers}.send(c, s.Do, s.Subject, new(payload(s.Data)), map[string]string{})
}
