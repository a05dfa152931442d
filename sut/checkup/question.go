package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// question is one of nats-server's monitoring endpoints, with its options for HTTP and for
// requests.
type question struct{ endpoint, query, body string }

// asker carries questions to one server.
type asker func(ctx context.Context, q question, c cost, read func(*json.Decoder) error) error

// cost is what a question takes of a server. It is zero for most.
type cost struct {
	assets int  // streams and consumers that the server goes through
	listed bool // they are in the answer
}

// patience is how much longer than usual the server may be silent.
func (c cost) patience() time.Duration { return time.Duration(c.assets) * time.Millisecond }

// ask asks the server itself.
func (n *node) ask(ctx context.Context, q question, answer any) error {
	return n.asker(ctx, q, cost{}, into(answer))
}

func into(answer any) func(*json.Decoder) error {
	return func(d *json.Decoder) error { return d.Decode(answer) }
}

// readObject reads an object into v, but leaves the value of one key to read. That way an answer of
// many megabytes is never in memory as text.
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
	return cmp.Or(err, json.Unmarshal(b, v))
}

// readEach calls read for each element of an array or an object. null has none.
func readEach(d *json.Decoder, open json.Delim, read func() error) error {
	if t, err := d.Token(); err != nil || t == nil {
		return err
	} else if t != open {
		return errors.New("the answer has an unknown form")
	}
	for d.More() {
		if err := read(); err != nil {
			return err
		}
	}
	_, err := d.Token()
	return err
}
