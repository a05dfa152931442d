package workload

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

const (
	fileChunk   = 1 << 10 // bytes of one message
	fileSize    = 5*fileChunk + 100
	fileTimeout = 5 * time.Second // an object is several messages
	filesRead   = 30              // a client reads its last ones, deleted or not
	lastRead    = 15 * time.Second
)

// Files puts objects into an object store, reads them, and deletes some. No name is used again. The
// operations are those of [Sessions], so that the same claims hold.
type Files struct {
	Target  string  // the object store; "" means "files"
	Clients int     // 0 means 3
	Rate    float64 // operations a second and client; 0 means 3
	Bytes   int     // of an object; 0 means six chunks

	direct bool              // any replica answers the reads of nats.go
	kept   []map[string]bool // names that each client has put and not deleted
	Group
}

var _ Workload = (*Files)(nil)

// Name implements Workload.
func (w *Files) Name() string { return "objects of " + cmp.Or(w.Target, "files") }

func (w *Files) stream() string { return "OBJ_" + w.Target }

// metaSubject begins the subjects of the objects' descriptions.
func (w *Files) metaSubject() string { return "$O." + w.Target + ".M." }

// Setup implements Workload. It does not change an existing store.
func (w *Files) Setup(ctx context.Context, e *Env) error {
	w.Target = cmp.Or(w.Target, "files")
	if err := w.Connect(ctx, e, "file", cmp.Or(w.Clients, 3)); err != nil {
		return err
	}
	for range w.Members {
		w.kept = append(w.kept, map[string]bool{})
	}
	err := w.Members[0].ensureStream(ctx, jetstream.StreamConfig{Name: w.stream(), Replicas: e.defaultReplicas(),
		Subjects:    []string{"$O." + w.Target + ".C.>", w.metaSubject() + ">"},
		AllowRollup: true, Discard: jetstream.DiscardNew})
	if err != nil {
		return err
	}
	s, unknown := w.Members[0].JS.Stream(ctx, w.stream())
	w.direct = unknown != nil || s.CachedInfo().Config.AllowDirect
	return ctx.Err()
}

// Run implements Workload.
func (w *Files) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, i int) int {
		store, rng := (jetstream.ObjectStore)(nil), c.RandFor(c.Name)
		var names, removable []string
		return pace.Closed(ctx, e.Pacer(cmp.Or(w.Rate, 3)), func(n int) {
			if store == nil {
				if store = w.open(ctx, c); store == nil {
					return
				}
			}
			switch x := rng.Float64(); {
			case len(names) == 0 || x < createShare:
				op := history.Op{Kind: history.Create, Target: w.Target, Value: c.uniqueID(n)}
				op.Key = op.Value
				if w.put(ctx, c, store, &op) == history.OK {
					names = append(names[max(0, len(names)-filesRead):], op.Key)
					removable, w.kept[i][op.Key] = append(removable, op.Key), true
				}
			case len(removable) > 0 && x < createShare+removeShare:
				op := history.Op{Kind: history.Delete, Target: w.Target, Key: removable[0]}
				removable = removable[1:]
				delete(w.kept[i], op.Key)
				c.Do(ctx, &op, fileTimeout, func(ctx context.Context) error { return store.Delete(ctx, op.Key) })
			default:
				op := history.Op{Kind: history.Get, Target: w.Target, Key: names[rng.IntN(len(names))]}
				c.Do(ctx, &op, fileTimeout, func(ctx context.Context) error { return w.read(ctx, c, store, &op) })
			}
		})
	})
}

// open returns nil while the cluster does not serve.
func (w *Files) open(ctx context.Context, c *Client) jetstream.ObjectStore {
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	store, err := c.JS.ObjectStore(ctx, w.Target)
	if err != nil {
		return nil
	}
	return store
}

func (w *Files) put(ctx context.Context, c *Client, store jetstream.ObjectStore, op *history.Op) history.Outcome {
	if c.env.stock {
		return w.putStock(ctx, c, store, op)
	}
	return c.Do(ctx, op, fileTimeout, func(ctx context.Context) error {
		meta := jetstream.ObjectMeta{Name: op.Key, Description: op.Value, Opts: &jetstream.ObjectMetaOptions{
			ChunkSize: fileChunk}}
		_, err := store.Put(ctx, meta, strings.NewReader(string(payload(op.Value, cmp.Or(w.Bytes, fileSize)))))
		return err
	})
}

// read reads a whole object. A missing one is a valid answer. That of a replica counts only if the
// leader agrees: the replica may have an older state. A destroyed object counts as missing.
func (w *Files) read(ctx context.Context, c *Client, store jetstream.ObjectStore, op *history.Op) error {
	b, err := store.GetBytes(ctx, op.Key)
	c.recordCallResult(callDownload, w.Target, err) // it takes a consumer, unlike the read of a missing object
	if errors.Is(err, jetstream.ErrDigestMismatch) && w.destroyed(ctx, c, op.Key) {
		return nil
	}
	if err != nil && !errors.Is(err, jetstream.ErrObjectNotFound) {
		return err
	}
	found := err == nil
	if w.direct {
		m, err := w.description(ctx, c, op.Key)
		if err != nil && !errors.Is(err, errNoMessage) {
			return err
		}
		if found != (err == nil && !w.item(m).Del) {
			return errors.New("a replica gave an outdated answer")
		}
	}
	op.Value = idOf(b)
	return nil
}

// Drain implements Workload. It reads every object that was put and not deleted.
func (w *Files) Drain(ctx context.Context, _ *Env) error {
	c, err := w.Connected()
	if err != nil {
		return err
	}
	if _, err := c.steadyState(ctx, w.stream()); err != nil {
		return err
	}
	for _, kept := range w.kept {
		for name := range kept {
			if err := w.readLast(ctx, c, name); err != nil {
				return err
			}
		}
	}
	return c.drain(ctx, w.Target, w.stream(), w.item)
}

// readLast repeats a read that fails, and records the last one. An object with missing or damaged
// chunks counts as not found. Any other failure proves nothing about the object, and is returned.
func (w *Files) readLast(ctx context.Context, c *Client, name string) error {
	var found history.Op
	err := pace.Until(ctx, lastRead, drainRetry, func(ctx context.Context) error {
		store := w.open(ctx, c)
		if store == nil {
			return fmt.Errorf("%s does not answer", w.Target)
		}
		reading, cancel := context.WithTimeout(ctx, fileTimeout)
		defer cancel()
		found = history.Op{Key: name}
		err := w.read(reading, c, store, &found)
		if err != nil && w.destroyed(ctx, c, name) { // without any chunk, the download only times out
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("read the object %s: %w", name, err)
	}
	op := history.Op{Kind: history.Get, Target: w.Target, Key: name}
	c.Do(ctx, &op, fileTimeout, func(context.Context) error {
		op.Value = found.Value
		return nil
	})
	return nil
}

// description asks the stream's leader.
func (w *Files) description(ctx context.Context, c *Client, name string) (*message, error) {
	return c.get(ctx, w.stream(), msgGet{LastBy: w.metaSubject() + base64.URLEncoding.EncodeToString([]byte(name))})
}

// destroyed reports whether the stream's leader describes an object that its chunks do not add up to. A failed
// download does not prove that: it may have used a replica that lags.
func (w *Files) destroyed(ctx context.Context, c *Client, name string) bool {
	var info jetstream.ObjectInfo
	m, err := w.description(ctx, c, name)
	if err != nil {
		return false
	}
	if err := json.Unmarshal(m.Data, &info); err != nil || info.Deleted {
		return false
	}
	digest := sha256.New()
	for next := (msgGet{Seq: 1, Next: "$O." + w.Target + ".C." + info.NUID}); ; next.Seq = m.Seq + 1 {
		if m, err = c.get(ctx, w.stream(), next); err != nil {
			break
		}
		digest.Write(m.Data)
	}
	if !errors.Is(err, errNoMessage) || jetstream.GetObjectDigestValue(digest) == info.Digest {
		return false
	}
	c.env.note("the object "+name+" is damaged", jetstream.ErrDigestMismatch.Error(), nil)
	return true
}

// item names an object by its description. Its parts have names that no client uses.
func (w *Files) item(m *message) history.Item {
	if !strings.HasPrefix(m.Subject, w.metaSubject()) {
		return history.Item{Key: m.Subject, Value: "part"}
	}
	var info jetstream.ObjectInfo
	if err := json.Unmarshal(m.Data, &info); err != nil {
		return history.Item{Key: m.Subject, Value: history.Damaged + Shorten(err.Error())}
	}
	return history.Item{Key: info.Name, Value: info.Description, Del: info.Deleted}
}
