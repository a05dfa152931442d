package access

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/nats-io/nkeys"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// Settings of Adders.
const (
	addClients  = 6  // two start at each node
	addRate     = 3  // a second and client
	addOpen     = 4  // names that are added at a time
	addTries    = 8  // for each name, before the next one follows
	addRaces    = 5  // names that all clients add at the same moment
	addLogins   = 4  // at a time, at the end
	loginRounds = 40 // for a login without a certain answer
	listPage    = 500
)

// AddPrefix begins the names that Adders add.
const AddPrefix = "add-"

// Adders add users from many clients at all nodes. Each name is added several times, mostly with
// the same key, sometimes with another one.
type Adders struct {
	workload.Group
	mu    sync.Mutex
	tried int
	pairs map[string][2]nkeys.KeyPair // two keys for each name
}

var _ workload.Workload = (*Adders)(nil)

// Name implements Workload.
func (w *Adders) Name() string { return "adders of users" }

// Setup implements Workload.
func (w *Adders) Setup(ctx context.Context, e *workload.Env) error {
	w.pairs = map[string][2]nkeys.KeyPair{}
	return w.Connect(ctx, e, "adder", addClients)
}

// Run implements Workload.
func (w *Adders) Run(ctx context.Context, e *workload.Env) error {
	return w.Each(ctx, e, func(c *workload.Client, i int) int {
		rng := c.RandFor(fmt.Sprintf("%s run %d", c.Name, c.Runs))
		return pace.Closed(ctx, e.Pacer(addRate), func(int) {
			if err := w.addOne(ctx, c, rng); err != nil {
				e.Logger().Error("add a user", "client", c.Name, "err", err) // only if the machine has no randomness
			}
		})
	})
}

// addOne makes one attempt.
func (w *Adders) addOne(ctx context.Context, c *workload.Client, rng *rand.Rand) error {
	name, i := w.next(rng), 0
	if rng.IntN(4) == 0 {
		i = 1
	}
	return w.add(ctx, c, name, i)
}

// Race lets all clients add one new name at the same moment, half of them with another key. The paced
// attempts of Run hardly ever overlap. Call it while Run does not run.
func (w *Adders) Race(ctx context.Context) error {
	for round := range addRaces {
		var g errgroup.Group
		for i, c := range w.Members {
			g.Go(func() error { return w.add(ctx, c, fmt.Sprintf("%srace-%d", AddPrefix, round), i%2) })
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// add adds a name with the i-th of its keys.
func (w *Adders) add(ctx context.Context, c *workload.Client, name string, i int) error {
	pairs, err := w.keys(name)
	if err != nil {
		return err
	}
	key, err := pairs[i].PublicKey()
	if err != nil {
		return fmt.Errorf("read the public key: %w", err)
	}
	role := []string{"member", "service"}[i]
	op := history.Op{Kind: history.Create, Target: check.TargetUsers, Key: name,
		Value: check.Encode(check.UserRecord{Key: key, Role: role})}
	recordChange(ctx, c, &op, "users.add", map[string]string{"name": name, "nkey": key, "role": role})
	return nil
}

// next chooses one of the open names.
func (w *Adders) next(rng *rand.Rand) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	name := fmt.Sprintf("%s%03d", AddPrefix, w.tried/addTries+rng.IntN(addOpen))
	w.tried++
	return name
}

func (w *Adders) keys(name string) ([2]nkeys.KeyPair, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p, ok := w.pairs[name]; ok {
		return p, nil
	}
	var p [2]nkeys.KeyPair
	for i := range p {
		pair, err := nkeys.CreateUser()
		if err != nil {
			return p, fmt.Errorf("create nkey: %w", err)
		}
		p[i] = pair
	}
	w.pairs[name] = p
	return p, nil
}

// Drain implements Workload: it lists the users until two lists are equal. See Logins for the rest.
func (w *Adders) Drain(ctx context.Context, _ *workload.Env) error {
	return w.DrainList(ctx, check.TargetUsers, func(ctx context.Context, c *workload.Client) ([]history.Item, error) {
		var all []history.Item
		for after := ""; ; {
			var page struct {
				Users []userRecord `json:"users"`
				Next  string       `json:"next"`
			}
			req := map[string]any{"after": after, "limit": listPage, "prefix": AddPrefix}
			if err := c.Call(ctx, "users.list", req, &page); err != nil {
				return nil, err
			}
			for _, u := range page.Users {
				all = append(all, history.Item{Target: check.TargetUsers, Seq: u.Revision, Key: u.Name, Value: u.encode()})
			}
			if after = page.Next; after == "" {
				return all, nil
			}
		}
	})
}

// Logins tries to log in at every node with both keys of each name, and with a key that was never
// added.
func (w *Adders) Logins(ctx context.Context, e *workload.Env) error {
	unknown, err := nkeys.CreateUser()
	if err != nil {
		return fmt.Errorf("create nkey: %w", err)
	}
	w.mu.Lock()
	pairs := maps.Clone(w.pairs)
	w.mu.Unlock()
	pairs[AddPrefix+"unknown"] = [2]nkeys.KeyPair{unknown, unknown}
	var g errgroup.Group
	g.SetLimit(addLogins)
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		for _, pair := range pairs[name] {
			for _, n := range e.Cluster.Nodes() {
				g.Go(func() error { return logIn(ctx, e, name, pair, n) })
			}
		}
	}
	return g.Wait()
}

// logIn tries to log in until the answer is certain.
func logIn(ctx context.Context, e *workload.Env, name string, pair nkeys.KeyPair, n cluster.Node) error {
	a, err := newSession(e, name, pair, &witness{node: n})
	if err != nil {
		return err
	}
	defer a.close()
	for range loginRounds {
		if a.login(ctx) != history.Unknown || !await.Sleep(ctx, changeRetry) {
			break
		}
	}
	return nil
}
