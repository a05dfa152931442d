package generate

import (
	"context"
	"encoding/json"
	"reflect"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// This file has the random operations that send invalid or extreme requests. The replies are only recorded in the
// history, which is checked after the run, so errors are ignored here. "Odd" means extreme or malformed.

func invalidFeatures() []Feature {
	return []Feature{{Name: "invalid", Doc: "clients send odd values, broken JSON and forbidden updates", Weight: 2}}
}

// invalidOperations returns the operations. onRandomStream picks a random stream for each: a shared stream is one that
// no other part of the generator has reserved, and a plain stream also takes ordinary publishes.
func invalidOperations() []operation {
	return []operation{
		{name: "odd request", feature: "invalid", weight: 6, do: onRandomStream(stream.isShared, (*actor).oddRequest)},
		{name: "odd header", feature: "invalid", weight: 4,
			do: onRandomStream(stream.takesPlainPublishes, (*actor).oddHeader)},
		{name: "odd stream", feature: "invalid", weight: 2, do: func(ctx context.Context, a *actor) { a.oddStream(ctx) }},
		{name: "forbidden update", feature: "invalid", weight: 2,
			do: onRandomStream(stream.takesPlainPublishes, (*actor).forbiddenUpdate)},
	}
}

// withOddField returns r as JSON, with one random field set to an extreme or malformed value, usually of the right
// type.
func withOddField[Request any](a *actor, r Request) []byte {
	fields := map[string]json.RawMessage{}
	_ = json.Unmarshal(encode(r), &fields) // r is a struct, so it encodes to an object
	t := reflect.TypeFor[Request]()
	field := t.Field(a.rand.IntN(t.NumField()))
	value := oneOf(a, "-1", "-2", "0", "1", "2147483647", "9223372036854775807", "18446744073709551615")
	switch field.Type.Kind() {
	case reflect.String:
		value = oneOf(a, `""`, `" "`, `"."`, `"a..b"`, `">.a"`, `"*"`, `"a b"`, `"a/b"`)
	case reflect.Slice:
		value = oneOf(a, `[]`, `[null]`, `[""]`, `[{}]`, `["a..b"]`, `["odd","odd"]`)
	case reflect.Pointer, reflect.Struct, reflect.Map:
		value = oneOf(a, `null`, `{}`, `{"":""}`, `"0001-01-01T00:00:00Z"`, `"9999-12-31T23:59:59Z"`)
	case reflect.Bool:
		value = "true"
	default:
	}
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	fields[name] = json.RawMessage(value)
	return encode(fields)
}

// oddRequest sends an API request with an extreme value, contradictory options, broken JSON or an unknown stream.
func (a *actor) oddRequest(ctx context.Context, s stream) {
	type page struct {
		Offset int `json:"offset"`
	}
	subject := "STREAM.MSG.GET." + s.Name
	body := withOddField(a, a.randomQuery(s)) // sent in the sixth case, which the switch leaves out
	switch a.rand.IntN(6) {
	case 0:
		subject, body = "STREAM.INFO."+s.Name, oneOf(a, withOddField(a, page{}), withOddField(a, streamInfoRequest{}))
	case 1:
		subject, body = oneOf(a, "STREAM.NAMES", "STREAM.LIST", "CONSUMER.NAMES."+s.Name), withOddField(a, page{})
	case 2:
		subject = "STREAM.PURGE." + s.Name
		body = []byte(oneOf(a, `{"seq":2,"keep":1}`, `{"seq":-1}`, `{"filter":"a..b"}`, `{"filter":"OTHER.>"}`))
	case 3:
		subject = "STREAM." + oneOf(a, "UPDATE", "PURGE", "MSG.DELETE", "SNAPSHOT", "PEER.REMOVE") + "." + s.Name
		body = []byte(oneOf(a, "{", "[]", `"x"`, "\x00"))
	case 4:
		subject, body = "STREAM."+oneOf(a, "INFO", "PURGE", "DELETE", "LEADER.STEPDOWN")+".NONE", nil
	}
	_ = a.api(ctx, subject, body)
}

func (a *actor) oddHeader(ctx context.Context, s stream) {
	m := a.newMessageWithHeaders(s)
	m.Header.Set(oneOf(a, jetstream.MsgRollup, jetstream.MsgTTLHeader, jetstream.ExpectedLastSeqHeader,
		jetstream.ExpectedLastSubjSeqHeader, jetstream.ExpectedLastSubjSeqSubjHeader, jetstream.ExpectedStreamHeader),
		oneOf(a, "x", "-1", "1ms", "1h", "99999999999999999999"))
	a.publishWithRetry(ctx, m)
}

// oddStream tries to create a stream with one extreme value, and deletes the stream if it may have been created.
func (a *actor) oddStream(ctx context.Context) {
	c := a.randomConfigNamed(a.newName("ODD"))
	dropConflictingOptions(&c) // which the server would refuse whatever the odd field is
	if err := a.api(ctx, "STREAM.CREATE."+c.Name, withOddField(a, c)); err == nil || isTransient(err) {
		_ = a.api(ctx, "STREAM.DELETE."+c.Name, nil)
	}
}

// forbiddenUpdate sends a stream update that the server must refuse.
func (a *actor) forbiddenUpdate(ctx context.Context, s stream) {
	c := s.StreamConfig
	switch a.rand.IntN(4) {
	case 0:
		c.Name = "OTHER"
	case 1:
		c.Replicas = oneOf(a, -1, 6) // the maximum is 5
	case 2:
		c.MaxAge = oneOf[time.Duration](a, -1, 1) // negative, or below the minimum of 100 ms
	case 3:
		c.Subjects = []string{c.Name + ".>", c.Name + "..a"}
	}
	_ = a.api(ctx, "STREAM.UPDATE."+s.Name, encode(c))
}
