package users

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const (
	catalogWait  = 2 * time.Second // for JetStream's answer, while one client waits
	catalogFresh = 2 * time.Second
	catalogSize  = 10_000
)

// everything is what a consumer without filters delivers.
var everything = []string{">"}

var errNotRunning = errors.New("the node does not run yet")

// catalog implements firewall.Streams, and firewall.Catalog through deniedCatalog. It asks JetStream, and keeps the
// answers for the latter for a moment.
type catalog struct {
	mu   sync.Mutex
	js   *streams.Client // nil until the node runs
	seen map[string]entry
}

type entry struct {
	until    time.Time
	subjects []string
}

func (c *catalog) use(js streams.Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.js, c.seen = &js, map[string]entry{}
}

func (c *catalog) lookup(key string, ask func(context.Context, streams.Client) ([]string, error)) ([]string, error) {
	c.mu.Lock()
	js, seen, known := c.js, c.seen, c.seen[key]
	c.mu.Unlock()
	switch {
	case js == nil:
		return nil, errNotRunning
	case time.Now().Before(known.until):
		return known.subjects, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), catalogWait)
	defer cancel()
	subjects, err := ask(ctx, *js)
	if streams.NotFound(err) {
		return nil, nil // not kept: it may exist the next time
	} else if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(seen) >= catalogSize {
		clear(seen)
	}
	// If forget was called meanwhile, the answer may be outdated, and seen is no longer the cache.
	seen[key] = entry{until: time.Now().Add(catalogFresh), subjects: subjects}
	return subjects, nil
}

// forget drops all cached answers.
func (c *catalog) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen = map[string]entry{}
}

// accepts returns the subjects of the messages that a stream takes now. What it copies from others may have any
// subject.
func (c *catalog) accepts(stream string) ([]string, error) {
	return c.lookup(stream, func(ctx context.Context, js streams.Client) ([]string, error) {
		info, err := js.StreamInfo(ctx, stream)
		if cfg := info.Config; cfg.Mirror != nil || len(cfg.Sources) > 0 || cfg.SubjectTransform != nil {
			return everything, err
		}
		return info.Config.Subjects, err
	})
}

// Delivers implements firewall.Catalog.
func (c *catalog) Delivers(stream, consumer string) ([]string, error) {
	return c.lookup(stream+" "+consumer, func(ctx context.Context, js streams.Client) ([]string, error) {
		info, err := js.ConsumerInfo(ctx, stream, consumer)
		return filters(info.Config), err
	})
}

// client returns the way to JetStream.
func (c *catalog) client() (streams.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.js == nil {
		return streams.Client{}, errNotRunning
	}
	return *c.js, nil
}

// Storing implements firewall.Streams.
func (c *catalog) Storing(subject string) (string, error) {
	js, err := c.client()
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(context.Background(), catalogWait)
	defer cancel()
	var found struct {
		Streams []string `json:"streams"`
	}
	err = js.Call(ctx, "$JS.API.STREAM.NAMES", map[string]string{"subject": subject}, &found)
	if err != nil || len(found.Streams) == 0 {
		return "", err
	}
	return found.Streams[0], nil // the subjects of streams do not overlap
}

// Last implements firewall.Streams.
func (c *catalog) Last(stream string) (id string, seq uint64, err error) {
	js, err := c.client()
	if err != nil {
		return "", 0, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), catalogWait)
	defer cancel()
	m, err := js.Last(ctx, stream, ">")
	return m.Header.Get(jetstream.MsgIDHeader), m.Seq, err
}

// filters are the subjects that a consumer delivers.
func filters(c jetstream.ConsumerConfig) []string {
	switch {
	case len(c.FilterSubjects) > 0:
		return c.FilterSubjects
	case c.FilterSubject != "":
		return []string{c.FilterSubject}
	}
	return everything
}
