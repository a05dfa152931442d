package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
)

// pagesInFlight is small: for each page the meta leader asks up to 256 streams or consumers.
const pagesInFlight = 4

// listing is the streams of an account or the consumers of a stream.
type listing struct {
	total   int
	items   map[string]json.RawMessage // by name; nil if only the name is known
	offline map[string]string          // why a server refuses to run them
}

type listPage struct {
	Total     int               `json:"total"`
	Limit     int               `json:"limit"`
	Streams   []json.RawMessage `json:"streams"`
	Consumers []json.RawMessage `json:"consumers"`
	Missing   []string          `json:"missing"` // their leaders did not answer
	Offline   map[string]string `json:"offline"`
}

// list lists the kind "STREAM" of "", or "CONSUMER" of "." and a stream's name. After an error, it
// returns what it has got.
func (a *accountAPI) list(ctx context.Context, kind, of string) (*listing, error) {
	l, err := a.pages(ctx, kind+".LIST"+of)
	if err == nil && len(l.items) < l.total { // a deletion has shifted the pages
		l, err = a.pages(ctx, kind+".LIST"+of)
	}
	if errors.Is(err, errDenied) {
		if named, failed := a.pages(ctx, kind+".NAMES"+of); failed == nil {
			l, err = named, a.describe(ctx, named, kind+".INFO"+of)
		}
	}
	if err == nil && len(l.items) < l.total {
		err = fmt.Errorf("the list has %d of %d", len(l.items), l.total)
	}
	return l, err
}

// pages advances by the limit of a page, because the offset also counts what is missing.
func (a *accountAPI) pages(ctx context.Context, call string) (*listing, error) {
	l := &listing{items: map[string]json.RawMessage{}, offline: map[string]string{}}
	var mu sync.Mutex
	read := func(offset int) (p listPage, err error) {
		if err := a.call(ctx, call, fmt.Sprintf(`{"offset":%d}`, offset), &p); err != nil {
			return p, err
		}
		mu.Lock()
		defer mu.Unlock()
		return p, l.add(p)
	}
	first, err := read(0)
	if err != nil || first.Limit <= 0 {
		return l, err
	}
	var g errgroup.Group
	g.SetLimit(pagesInFlight)
	for offset := first.Limit; offset < first.Total; offset += first.Limit {
		g.Go(func() error { _, err := read(offset); return err })
	}
	return l, g.Wait()
}

func (l *listing) add(p listPage) error {
	l.total = max(l.total, p.Total)
	for _, raw := range slices.Concat(p.Streams, p.Consumers) {
		var item struct {
			Name   string `json:"name"`
			Config struct {
				Name string `json:"name"`
			} `json:"config"`
		}
		var err error
		if raw[0] == '"' {
			raw, err = nil, json.Unmarshal(raw, &item.Name)
		} else {
			err = json.Unmarshal(raw, &item)
		}
		if err != nil {
			return err
		}
		if name := cmp.Or(item.Name, item.Config.Name); name != "" {
			l.items[name] = raw
		}
	}
	for _, name := range p.Missing { // the page may also have it, with a state of zeros
		l.items[name] = nil
	}
	maps.Copy(l.offline, p.Offline)
	return nil
}

// describe asks for the items of a list of names one by one.
func (a *accountAPI) describe(ctx context.Context, l *listing, call string) (failed error) {
	var mu sync.Mutex
	each(ctx, l.names(), func(name *string) {
		var raw json.RawMessage
		err := a.call(ctx, call+"."+*name, "", &raw)
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err == nil, errors.Is(err, errSilent):
			l.items[*name] = raw
		case refusedWith(err, codeNoStream), refusedWith(err, codeNoConsumer):
			delete(l.items, *name)
			l.total--
		default:
			delete(l.items, *name)
			if failed == nil || errors.Is(failed, errDenied) {
				failed = fmt.Errorf("%s: %w", *name, err)
			}
		}
	})
	return failed
}

func (l *listing) names() []string { return slices.Sorted(maps.Keys(l.items)) }
