package checkup

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// Monitor asks servers through their monitoring ports.
type Monitor struct {
	URLs    []string
	TLS     *tls.Config // nil for the host's authorities
	Timeout time.Duration
}

func (m Monitor) look(ctx context.Context, s *snapshot) (failed error) {
	var mu sync.Mutex
	inParallel(ctx, m.URLs, func(address *string) {
		base := strings.TrimSuffix(*address, "/")
		if !strings.Contains(base, "://") {
			base = "http://" + base
		}
		n, err := readNode(ctx, m.asker(ctx, base))
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			failed = fmt.Errorf("%s: %w", redact(base), err)
			s.FailedURLs = append(s.FailedURLs, failed.Error())
			return
		}
		n.prepareAnonymousLogin(base, m.TLS, m.Timeout)
		s.add(n)
		s.Access = serversAccess
	})
	slices.Sort(s.FailedURLs)
	return failed
}

// asker asks one monitoring port. It keeps its connections until ctx ends.
func (m Monitor) asker(ctx context.Context, base string) sendFunc {
	l := newWatchdog()
	client := &http.Client{Transport: &http.Transport{
		TLSClientConfig: m.TLS,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return l.watch((&net.Dialer{Timeout: m.Timeout}).DialContext(ctx, network, address))
		},
	}}
	context.AfterFunc(ctx, client.CloseIdleConnections)
	return func(ctx context.Context, q monitorRequest, c requestCost, read func(*json.Decoder) error) error {
		ctx, done := l.requestContext(ctx, q.endpoint, m.Timeout+c.extraTimeout())
		defer done()
		err := get(ctx, client, base, q, read)
		if err == nil {
			return nil
		}
		if failed, ok := errors.AsType[*url.Error](err); ok {
			err = failed.Err // the rest is the URL
		}
		if _, ok := errors.AsType[*json.SyntaxError](err); ok || strings.Contains(err.Error(), "malformed HTTP") {
			err = errors.New("this is not a monitoring port")
		}
		return cmp.Or(context.Cause(ctx), err)
	}
}

func get(
	ctx context.Context, client *http.Client, base string, q monitorRequest, read func(*json.Decoder) error,
) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/"+q.endpoint+"?"+q.query, nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }() // read-only
	explains := q.endpoint == "healthz" && resp.StatusCode >= http.StatusInternalServerError
	if resp.StatusCode != http.StatusOK && !explains {
		return fmt.Errorf("/%s returned %s", q.endpoint, resp.Status)
	}
	return read(json.NewDecoder(resp.Body))
}
