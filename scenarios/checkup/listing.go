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

// This file lists an account's streams, or a stream's consumers, through the JetStream API. A
// listing must show when it is incomplete, so it keeps the server's total and the names of items
// that did not respond.

// pagesInFlight limits the concurrent page requests of one listing. It is small because the meta
// leader queries up to 256 streams or consumers for each page.
const pagesInFlight = 4

// listing is the list of an account's streams or of a stream's consumers.
type listing struct {
	total   int                        // the number of items according to the server
	items   map[string]json.RawMessage // info by name; nil if only the name is known
	offline map[string]string          // the reason why an item is offline, by name
}

// listPage is one page of a response to a LIST or NAMES call.
type listPage struct {
	Total     int               `json:"total"`
	Limit     int               `json:"limit"`
	Streams   []json.RawMessage `json:"streams"`
	Consumers []json.RawMessage `json:"consumers"`
	Missing   []string          `json:"missing"` // items whose leaders did not respond
	Offline   map[string]string `json:"offline"`
}

// list lists streams, with kind "STREAM" and an empty suffix, or a stream's consumers, with kind
// "CONSUMER" and a suffix such as ".ORDERS". If the user may not call LIST, it falls back to NAMES
// and one INFO call for each name. On error, it also returns the items read so far.
func (a *accountAPI) list(ctx context.Context, kind, suffix string) (*listing, error) {
	l, err := a.readPages(ctx, kind+".LIST"+suffix)
	if err == nil && len(l.items) < l.total { // a concurrent deletion shifts the pages, so retry once
		l, err = a.readPages(ctx, kind+".LIST"+suffix)
	}
	if errors.Is(err, errDenied) { // the user lacks the permission for LIST
		if named, namesErr := a.readPages(ctx, kind+".NAMES"+suffix); namesErr == nil {
			l, err = named, a.fetchInfos(ctx, named, kind+".INFO"+suffix)
		}
	}
	if err == nil && len(l.items) < l.total {
		err = fmt.Errorf("the list has only %d of %s", len(l.items), count(l.total, "entry", "entries"))
	}
	return l, err
}

// readPages reads all pages of a LIST or NAMES call. The offset advances by the page limit, not by
// the number of items received, because the server's offset also counts the missing items.
func (a *accountAPI) readPages(ctx context.Context, call string) (*listing, error) {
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

// add adds the items of a page, which are objects for a LIST call and strings for a NAMES call.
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
			err = json.Unmarshal(raw, &item.Name)
			raw = nil
		} else {
			err = json.Unmarshal(raw, &item)
		}
		if err != nil {
			return err
		}
		if name := cmp.Or(item.Name, item.Config.Name); name != "" { // stream info has its name only in Config
			l.items[name] = raw
		}
	}
	for _, name := range p.Missing { // overrides any entry on the page, whose state would be all zeros
		l.items[name] = nil
	}
	maps.Copy(l.offline, p.Offline)
	return nil
}

// fetchInfos fills in a listing of names with one INFO call for each item. An item whose call times
// out stays in the listing without info, and any other failure removes it. An item that was deleted
// in the meantime is not an error.
func (a *accountAPI) fetchInfos(ctx context.Context, l *listing, call string) (failed error) {
	var mu sync.Mutex
	inParallel(ctx, l.names(), func(name *string) {
		var raw json.RawMessage
		err := a.call(ctx, call+"."+*name, "", &raw)
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err == nil, errors.Is(err, errTimeout):
			l.items[*name] = raw
		case hasErrorCode(err, codeNoStream), hasErrorCode(err, codeNoConsumer):
			delete(l.items, *name)
			l.total--
		default:
			delete(l.items, *name)
			if failed == nil || errors.Is(failed, errDenied) { // a real failure outranks a denial
				failed = fmt.Errorf("%s: %w", *name, err)
			}
		}
	})
	return failed
}

func (l *listing) names() []string { return slices.Sorted(maps.Keys(l.items)) }
