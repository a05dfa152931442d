package compare

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

const (
	keptDir    = "diverged" // in the data directory
	scryptCost = 14         // 16 MiB; the store's own files are no harder to attack
)

// keep writes messages into a new directory, and returns that or "". Of a consumer it logs the state.
func (c *Comparer) keep(r *replica, at seqset.Set) (string, error) {
	if r.stream != nil {
		a, err := r.survey()
		c.Log.Warn("the state of a consumer's replica that differs", "what", r.name, "deliveries", a.End,
			"unacknowledged", a.Owed[:min(len(a.Owed), maxSpans)])
		return "", err
	}
	if len(at) == 0 {
		return "", nil
	}
	root := filepath.Join(c.DataDir, keptDir, time.Now().UTC().Format("20060102T150405.000000Z"))
	if err := c.writeFile(filepath.Join(root, r.asset.Account, r.asset.Stream), r, at); err != nil {
		return "", errors.Join(err, os.RemoveAll(root))
	}
	return root, nil
}

func (c *Comparer) writeFile(dir string, r *replica, at seqset.Set) error {
	if err := durable.MkdirAll(dir); err != nil {
		return err
	}
	name, write := "messages.jsonl", writeMessages
	if c.Keys.Key != "" {
		name, write = name+".age", c.writeEncrypted
	}
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	return errors.Join(write(w, r, at), w.Flush(), f.Sync(), f.Close(), durable.SyncDir(dir))
}

func (c *Comparer) writeEncrypted(w io.Writer, r *replica, at seqset.Set) error {
	to, err := age.NewScryptRecipient(c.Keys.Key)
	if err != nil {
		return err
	}
	to.SetWorkFactor(scryptCost)
	sealed, err := age.Encrypt(w, to)
	if err != nil {
		return err
	}
	return errors.Join(writeMessages(sealed, r, at), sealed.Close())
}

func writeMessages(w io.Writer, r *replica, at seqset.Set) error {
	load, lines := r.Loader(), json.NewEncoder(w)
	for seq := range at.All {
		m, err := load(seq)
		if m != nil {
			err = lines.Encode(server.StoredMsg{Subject: m.Subject, Sequence: seq, Header: m.Header, Data: m.Body,
				Time: time.Unix(0, m.Time).UTC()})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// listKept finds the files that no person has removed yet.
func (c *Comparer) listKept() {
	paths, _ := fs.Glob(os.DirFS(c.DataDir), keptDir+"/*/*/*/*") // the pattern is well-formed
	var kept health.List
	for _, path := range paths {
		kept.Add(func() string { return escape(path) })
	}
	c.update(func() { c.kept = kept })
}
