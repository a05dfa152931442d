package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// Scope is where clients work. The zero value is the usual account, at the nodes that are no
// leaves.
type Scope struct {
	Account string // of the configuration; [SystemAccount] for that one, whatever its name
	At      string // the cluster or the node that they connect to
	Domain  string // of JetStream; "" for that of the node
}

// SystemAccount stands for the system account in a [Scope].
const SystemAccount = "$SYS"

// In returns an Env whose clients work in another scope. A scope that does not exist is an error
// when they connect.
func (e *Env) In(s Scope) *Env {
	return &Env{Cluster: e.Cluster, Recorder: e.Recorder, Seed: e.Seed, Identity: e.Identity, Users: e.Users,
		Log: e.Log, LogDir: e.LogDir, Density: e.Density, scope: s, parent: e.root()}
}

// root is the Env that has the labels and clients of all scopes.
func (e *Env) root() *Env { return cmp.Or(e.parent, e) }

// Scope returns where the clients work.
func (e *Env) Scope() Scope { return e.scope }

// Account returns the clients' account, as nodes name it.
func (e *Env) Account() string { return cmp.Or(e.scope.Account, e.Cluster.Spec().Account()) }

// Nodes returns the members that clients connect to. With a domain alone, those are its nodes.
func (e *Env) Nodes() []cluster.Node {
	t := e.Cluster.Spec().Topology
	return slices.DeleteFunc(slices.Clone(e.Cluster.Nodes()), func(n cluster.Node) bool {
		site, _ := t.SiteOf(n.ID())
		switch s := e.scope; {
		case s.At != "":
			return s.At != site.Name && s.At != string(n.ID())
		case s.Domain != "":
			return s.Domain != site.Domain
		}
		return site.LeafOf != ""
	})
}

// jetStream returns the cluster that stores the clients' streams, unless they are placed elsewhere.
func (e *Env) jetStream() cluster.Site {
	t := e.Cluster.Spec().Topology
	var site cluster.Site
	if nodes := e.Nodes(); len(nodes) > 0 {
		site, _ = t.SiteOf(nodes[0].ID())
	}
	if d := e.scope.Domain; d != "" && d != site.Domain {
		if i := slices.IndexFunc(t.Clusters, func(c cluster.Site) bool { return c.Domain == d }); i >= 0 {
			site = t.Clusters[i]
		}
	}
	for !site.HasJetStream() {
		site, _ = t.Site(site.LeafOf)
	}
	return site
}

// Group returns the name that package observe and the record of replicas have for one of the
// clients' streams, or for "STREAM/CONSUMER".
func (e *Env) Group(name string) string {
	name = e.Account() + "/" + name
	if site := e.jetStream(); site.LeafOf != "" {
		return observe.InDomain(name, site.Domain)
	}
	return name
}

// replicas is how many replicas streams have by default: three, or as many as there are nodes.
func (e *Env) replicas() int { return min(3, len(e.In(Scope{At: e.jetStream().Name}).Nodes())) }

// servers returns the URLs of the nodes, beginning with the i-th.
func (e *Env) servers(i int) (urls []string) {
	nodes := e.Nodes()
	for k := range nodes {
		urls = append(urls, nodes[(i+k)%len(nodes)].Endpoints().Client)
	}
	return urls
}

// FollowMembers tells every open client the nodes of its scope again, after nodes have joined or
// left. Clients keep their connections.
func (e *Env) FollowMembers() error {
	var errs []error
	for i, c := range e.openClients() {
		if urls := c.env.servers(i); len(urls) > 0 {
			if err := c.nc.SetServerPool(urls); !errors.Is(err, nats.ErrConnectionClosed) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

// config returns the user's configuration of the clients' nodes, or nil. Leaf nodes may have their
// own.
func (e *Env) config() *cluster.ServerConfig {
	if nodes := e.Nodes(); len(nodes) > 0 {
		return e.Cluster.Spec().ConfigOf(nodes[0].ID())
	}
	return nil
}

// login returns how clients log in to their account.
func (e *Env) login() (Identity, []nats.Option, error) {
	id, keyless, err := e.user()
	return id, keyless.options(), err
}

func (e *Env) user() (Identity, *Keyless, error) {
	account, usual := e.Account(), cluster.Spec{Config: e.config()}.Account()
	config := cmp.Or(e.config(), &cluster.ServerConfig{})
	if e.scope.Account == "" || account == usual {
		if config.Open || config.Token != "" || config.Credentials != "" {
			return e.Identity, &Keyless{config.Token, config.Credentials}, nil
		}
		return e.Identity, nil, nil
	}
	names := []string{account}
	if account == SystemAccount || account == config.System {
		names = []string{config.System, SystemAccount}
	}
	for _, name := range names {
		if file := config.Logins[name]; file != "" {
			return e.Identity, &Keyless{Credentials: file}, nil
		}
		if id, ok := e.Users[name]; ok && config.Credentials == "" {
			return id, nil, nil
		}
	}
	if config.Credentials != "" {
		return Identity{}, nil, fmt.Errorf("no credentials file was given for the account %s", account)
	}
	return Identity{}, nil, fmt.Errorf("the run has no user in the account %s: add it to Scenario.Accounts", account)
}

// withoutKey is for users' configurations without nkeys: the server would refuse one.
func withoutKey(token, credentials string) []nats.Option {
	return []nats.Option{func(o *nats.Options) error {
		o.Nkey, o.SignatureCB, o.Token = "", nil, token
		if credentials != "" {
			return nats.UserCredentials(credentials)(o)
		}
		return nil
	}}
}

// In returns a workload whose clients work in a scope.
func In(s Scope, w Workload) Workload {
	if s == (Scope{}) {
		return w
	}
	return &scoped{Workload: w, scope: s}
}

// Unwrap returns what was given to [In]. Any other workload has the zero scope.
// A workload with a method Unwrap stands for the one that it returns.
func Unwrap(w Workload) (_ Workload, scope Scope) {
	if s, ok := w.(*scoped); ok {
		w, scope = s.Workload, s.scope
	}
	if outer, ok := w.(interface{ Unwrap() Workload }); ok {
		w = outer.Unwrap()
	}
	return w, scope
}

type scoped struct {
	Workload
	scope Scope
}

func (w *scoped) Setup(ctx context.Context, e *Env) error {
	return w.Workload.Setup(ctx, e.In(w.scope))
}
func (w *scoped) Run(ctx context.Context, e *Env) error { return w.Workload.Run(ctx, e.In(w.scope)) }
func (w *scoped) Drain(ctx context.Context, e *Env) error {
	return w.Workload.Drain(ctx, e.In(w.scope))
}
