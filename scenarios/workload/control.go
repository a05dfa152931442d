package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/micro"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
)

// ControlTarget is the target of operations on membershipd's settings.
const ControlTarget = "control/settings"

const (
	controlPrefix  = "load-"         // of the settings that this workload owns
	controlTimeout = 3 * time.Second // of one operation
	controlRetry   = 200 * time.Millisecond
)

// controlError is an error that the control API returned.
type controlError struct{ Code, Text string }

func (e *controlError) Error() string { return e.Code + ": " + e.Text }

// changedNothing reports whether the API guarantees that nothing was changed.
func (e *controlError) changedNothing() bool {
	return slices.Contains([]string{"invalid", "denied", "not_found", "conflict", "unavailable"}, e.Code)
}

// Call sends one request to a method of the control API, such as "settings.get".
func (c *Client) Call(ctx context.Context, method string, req, resp any) error {
	b, err := json.Marshal(req)
	if err != nil {
		return fmt.Errorf("encode request: %w", err)
	}
	m, err := c.nc.RequestWithContext(ctx, "unibus.v1."+method, b)
	if err != nil {
		return err
	}
	if code := m.Header.Get(micro.ErrorCodeHeader); code != "" {
		return &controlError{Code: code, Text: m.Header.Get(micro.ErrorHeader)}
	}
	if err := json.Unmarshal(m.Data, resp); err != nil {
		return fmt.Errorf("%w: %w", ErrBadAnswer, err)
	}
	return nil
}

// Control calls a method of the control API until it succeeds, refuses for good, or ctx ends. The
// request must be idempotent.
func (e *Env) Control(ctx context.Context, method string, req, resp any) error {
	return e.With(ctx, "admin", func(c *Client) error {
		for {
			limited, cancel := context.WithTimeout(ctx, APITimeout)
			err := c.Call(limited, method, req, resp)
			cancel()
			var refused *controlError
			final := []string{"invalid", "denied", "not_found"}
			if err == nil || errors.As(err, &refused) && slices.Contains(final, refused.Code) ||
				!await.Sleep(ctx, controlRetry) {
				return err
			}
		}
	})
}

// Control changes membershipd's settings through its control API. Any node answers. Each client is
// one process in the sense of linearizability.
type Control struct {
	Clients int     // 0 means 3
	Keys    int     // 0 means 4
	Rate    float64 // operations a second and client; 0 means 10
	Mix     Mix     // the zero value means DefaultMix

	Group
}

var _ Workload = (*Control)(nil)

// Name implements Workload.
func (w *Control) Name() string { return "control settings" }

// Setup implements Workload. The daemon has created the buckets, so it needs no connection.
func (w *Control) Setup(ctx context.Context, e *Env) error {
	return w.connect(ctx, e, "ctl", cmp.Or(w.Clients, 3), time.Second)
}

// Run implements Workload.
func (w *Control) Run(ctx context.Context, e *Env) error {
	r := &register{target: ControlTarget, prefix: controlPrefix, keys: cmp.Or(w.Keys, 4), mix: cmp.Or(w.Mix, DefaultMix),
		timeout: controlTimeout}
	return r.run(ctx, e, &w.Group, cmp.Or(w.Rate, 10), controlOp)
}

type setting struct {
	Name     string  `json:"name"`
	Value    string  `json:"value,omitempty"`
	Revision uint64  `json:"revision,omitempty"`
	Expect   *uint64 `json:"expect,omitempty"`
}

// controlOp carries out one operation on a setting.
func controlOp(ctx context.Context, c *Client, op *history.Op) error {
	var got setting
	if op.Kind == history.Get {
		err := c.Call(ctx, "settings.get", setting{Name: op.Key}, &got)
		var ce *controlError
		if errors.As(err, &ce) && ce.Code == "not_found" {
			return nil // an answer: the setting does not exist
		}
		if err == nil && (got.Name != op.Key || got.Revision == 0) {
			err = fmt.Errorf("%w: setting %q at %d", ErrBadAnswer, got.Name, got.Revision)
		}
		if err == nil {
			op.Value, op.Seq = got.Value, got.Revision
		}
		return err
	}
	req := setting{Name: op.Key, Value: op.Value}
	if op.Kind != history.Put {
		req.Expect = &op.Prev
	}
	if err := c.Call(ctx, "settings.put", req, &got); err != nil {
		return err
	}
	if got.Revision == 0 {
		return fmt.Errorf("%w: no revision", ErrBadAnswer)
	}
	op.Seq = got.Revision
	return nil
}

// Drain implements Workload: it lists its settings until two lists are equal, and reads the audit
// trail.
func (w *Control) Drain(ctx context.Context, _ *Env) error {
	return errors.Join(w.drainSettings(ctx), w.DrainAudit(ctx, 0))
}

func (w *Control) drainSettings(ctx context.Context) error {
	return w.DrainList(ctx, ControlTarget, func(ctx context.Context, c *Client) ([]history.Item, error) {
		var resp struct {
			Settings []setting `json:"settings"`
		}
		if err := c.Call(ctx, "settings.list", struct{}{}, &resp); err != nil {
			return nil, err
		}
		var own []history.Item
		for _, s := range resp.Settings {
			if strings.HasPrefix(s.Name, controlPrefix) {
				own = append(own, history.Item{Target: ControlTarget, Seq: s.Revision, Key: s.Name, Value: s.Value})
			}
		}
		return own, nil
	})
}

// listTimeout is for a list of many pages, such as the audit trail after an hour of changes.
const listTimeout = 45 * time.Second

// auditWait is how long the last change may take to appear in the audit trail. Its stream may need
// another leader first.
const auditWait = 30 * time.Second

// DrainAudit reads the audit trail back once it has the last confirmed change of each kind. A pageSize of 0
// leaves that to the node.
func (g *Group) DrainAudit(ctx context.Context, pageSize int) error {
	c, err := g.Connected()
	if err != nil {
		return err
	}
	last := map[string]uint64{} // revision, by target
	c.env.Recorder.Last(func(h *history.History) {
		for i := range h.Ops {
			if op := &h.Ops[i]; strings.HasPrefix(op.Target, "control/") && op.Outcome == history.OK && !op.Dup {
				last[op.Target] = max(last[op.Target], op.Seq)
			}
		}
	})
	began := time.Now()
	return g.DrainList(ctx, check.TargetAudit, func(ctx context.Context, c *Client) ([]history.Item, error) {
		items, newest, err := c.auditTrail(ctx, pageSize)
		for target, revision := range last {
			if err == nil && newest[target] < revision && time.Since(began) < auditWait {
				err = fmt.Errorf("the trail has %s up to revision %d of %d", target, newest[target], revision)
			}
		}
		return items, err
	})
}

// auditTrail returns all records of the trail, and the newest revision of each target.
func (c *Client) auditTrail(ctx context.Context, pageSize int) (items []history.Item, newest map[string]uint64,
	err error) {
	newest = map[string]uint64{}
	for after := uint64(0); ; {
		var page struct {
			Records []struct {
				Seq, Revision           uint64
				Who, What, Bucket, Name string
			}
			Next uint64
			More bool
		}
		req := struct {
			After uint64 `json:"after"`
			Limit int    `json:"limit,omitempty"` // older releases do not know it
		}{after, pageSize}
		if err := c.Call(ctx, "audit.list", req, &page); err != nil {
			return nil, nil, err
		}
		for _, r := range page.Records {
			of := "control/" + strings.TrimPrefix(r.Bucket, "UNIBUS_")
			newest[of] = max(newest[of], r.Revision)
			items = append(items, history.Item{Target: check.TargetAudit, Seq: r.Seq, Key: of + "/" + r.Name,
				Value: check.Encode(check.AuditRecord{Revision: r.Revision, What: r.What, Who: r.Who})})
		}
		if after = page.Next; !page.More {
			return items, newest, nil
		}
	}
}

// DrainList reads records of the control API back. It lists them until two lists are equal.
func (g *Group) DrainList(ctx context.Context, target string,
	list func(ctx context.Context, c *Client) ([]history.Item, error)) error {
	c, err := g.Connected()
	if err != nil {
		return err
	}
	var items []history.Item
	err = pace.Until(ctx, drainTimeout, drainRetry, func(ctx context.Context) error {
		var lists [2][]history.Item
		for i := range lists {
			ctx, cancel := context.WithTimeout(ctx, listTimeout)
			defer cancel()
			var err error
			if lists[i], err = list(ctx, c); err != nil {
				return err
			}
			slices.SortFunc(lists[i], func(a, b history.Item) int { return cmp.Compare(a.Seq, b.Seq) })
		}
		if items = lists[0]; !slices.Equal(items, lists[1]) {
			return fmt.Errorf("two lists differ: %d and %d records", len(items), len(lists[1]))
		}
		return nil
	})
	d := history.Drain{Target: target, Complete: err == nil, Items: len(items)}
	for _, it := range items {
		c.env.Recorder.Item(it)
	}
	if len(items) > 0 {
		d.First, d.Last = items[0].Seq, items[len(items)-1].Seq
	}
	if err != nil {
		d.Err = Shorten(err.Error())
		err = fmt.Errorf("list %s: %w", target, err)
	}
	c.env.Recorder.Drain(d)
	return err
}
