package checkup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// monitorRequest is a request to one of nats-server's monitoring endpoints, such as "jsz". It holds
// the options in two forms: query for HTTP, and a JSON body for the system account.
type monitorRequest struct{ endpoint, query, body string }

// sendFunc sends a request to one particular server and passes the response to read. There are
// implementations for HTTP, the system account and archives.
type sendFunc func(ctx context.Context, q monitorRequest, c requestCost, read func(*json.Decoder) error) error

// requestCost estimates the work that a request causes on a server. It is zero for most requests.
type requestCost struct {
	assets     int  // number of streams and consumers that the server visits
	inResponse bool // the response describes each of them, so it can be large
}

// extraTimeout returns the time to add to the request's timeout.
func (c requestCost) extraTimeout() time.Duration { return time.Duration(c.assets) * time.Millisecond }

// query sends a cheap request to the server and decodes the response into answer.
func (n *node) query(ctx context.Context, q monitorRequest, answer any) error {
	return n.send(ctx, q, requestCost{}, decodeInto(answer))
}

func decodeInto(answer any) func(*json.Decoder) error {
	return func(d *json.Decoder) error { return d.Decode(answer) }
}

// readObject decodes a JSON object into v, except for the value of key, which read must consume
// from d. This lets the caller stream a value of many megabytes instead of holding its text in
// memory.
func readObject(d *json.Decoder, v any, key string, read func() error) error {
	rest := map[string]json.RawMessage{}
	err := readEach(d, '{', func() error {
		name, err := d.Token()
		if err != nil {
			return err
		}
		if name == key {
			return read()
		}
		var value json.RawMessage
		err = d.Decode(&value)
		rest[fmt.Sprint(name)] = value
		return err
	})
	if err != nil {
		return err
	}
	b, err := json.Marshal(rest)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// readEach consumes a JSON array or object, as selected by open, and calls read to consume each
// element or member. It treats null as empty.
func readEach(d *json.Decoder, open json.Delim, read func() error) error {
	if t, err := d.Token(); err != nil || t == nil {
		return err
	} else if t != open {
		return errors.New("the response has an unexpected format")
	}
	for d.More() {
		if err := read(); err != nil {
			return err
		}
	}
	_, err := d.Token()
	return err
}
