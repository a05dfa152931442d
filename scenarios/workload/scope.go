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

// This file decides where and as whom test clients connect. A site is one cluster of the test's topology. A site of
// leaf nodes names its hub in LeafOf.

// A Scope selects the account, the nodes and the JetStream domain that clients use. The zero value means the run's
// default account on all nodes except leaf nodes.
type Scope struct {
	Account string // an account of the server configuration, or [SystemAccount]
	At      string // the cluster or node that the clients connect to
	Domain  string // the JetStream domain; "" means the node's own domain
}

// SystemAccount stands for the system account in a [Scope], whatever name the configuration gives it.
const SystemAccount = "$SYS"

// In returns an Env whose clients use the scope s. An invalid scope is reported only when a client connects.
func (e *Env) In(s Scope) *Env {
	return &Env{Cluster: e.Cluster, Recorder: e.Recorder, Seed: e.Seed, Identity: e.Identity, Users: e.Users,
		Log: e.Log, LogDir: e.LogDir, Density: e.Density, scope: s, parent: e.root()}
}

// root returns the top-level Env, which holds the labels and clients of all scopes.
func (e *Env) root() *Env { return cmp.Or(e.parent, e) }

// Scope returns the scope of this Env's clients.
func (e *Env) Scope() Scope { return e.scope }

// Account returns the name by which the servers know the clients' account.
func (e *Env) Account() string { return cmp.Or(e.scope.Account, e.Cluster.Spec().Account()) }

// Nodes returns the nodes that this Env's clients connect to. If the scope has a Domain but no At, they are the
// nodes of that domain.
func (e *Env) Nodes() []cluster.Node {
	t := e.Cluster.Spec().Topology
	return slices.DeleteFunc(slices.Clone(e.Cluster.Nodes()), func(n cluster.Node) bool {
		site, _ := t.SiteOf(n.ID())
		return !e.scope.includes(n.ID(), site)
	})
}

// includes reports whether the scope's clients connect to a node of the given site.
func (s Scope) includes(node cluster.NodeID, site cluster.Site) bool {
	switch {
	case s.At != "":
		return s.At == site.Name || s.At == string(node)
	case s.Domain != "":
		return s.Domain == site.Domain
	}
	return site.LeafOf == ""
}

// jetStreamSite returns the cluster that stores the clients' streams by default. A leaf node without JetStream uses
// its hub.
func (e *Env) jetStreamSite() cluster.Site {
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

// Group returns the name under which package observe and the history's replica records know the Raft group of one
// of the clients' streams, or of a consumer given as "STREAM/CONSUMER".
func (e *Env) Group(name string) string {
	name = e.Account() + "/" + name
	if site := e.jetStreamSite(); site.LeafOf != "" {
		return observe.InDomain(name, site.Domain)
	}
	return name
}

// defaultReplicas returns the default replica count of a stream: three, or the number of nodes if that is smaller.
func (e *Env) defaultReplicas() int {
	return min(3, len(e.In(Scope{At: e.jetStreamSite().Name}).Nodes()))
}

// serverURLs returns the URLs of the nodes, beginning at the index first and wrapping around.
func (e *Env) serverURLs(first int) (urls []string) {
	nodes := e.Nodes()
	for k := range nodes {
		urls = append(urls, nodes[(first+k)%len(nodes)].Endpoints().Client)
	}
	return urls
}

// FollowMembers updates the server pool of every open client after nodes have joined or left the cluster. Clients
// keep their current connections.
func (e *Env) FollowMembers() error {
	var errs []error
	for i, c := range e.openClients() {
		if urls := c.env.serverURLs(i); len(urls) > 0 {
			if err := c.nc.SetServerPool(urls); !errors.Is(err, nats.ErrConnectionClosed) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

// userConfig returns the user's server configuration for the clients' nodes, or nil if the harness generated the
// configuration. Leaf nodes may have a different configuration from their hub.
func (e *Env) userConfig() *cluster.ServerConfig {
	if nodes := e.Nodes(); len(nodes) > 0 {
		return e.Cluster.Spec().ConfigOf(nodes[0].ID())
	}
	return nil
}

// login returns the identity and the connection options with which clients authenticate in their account.
func (e *Env) login() (Identity, []nats.Option, error) {
	id, keyless, err := e.user()
	return id, keyless.options(), err
}

// user returns the credentials for the scope's account. Clients log in with the identity's nkey if the Keyless is nil.
// Otherwise they use its token or credentials file, or nothing if both are empty.
func (e *Env) user() (Identity, *Keyless, error) {
	account, defaultAccount := e.Account(), cluster.Spec{Config: e.userConfig()}.Account()
	config := cmp.Or(e.userConfig(), &cluster.ServerConfig{})
	if e.scope.Account != "" && account != defaultAccount {
		return e.userInOtherAccount(account, config)
	}
	noAuthentication := config.Open
	if noAuthentication || config.Token != "" || config.Credentials != "" {
		return e.Identity, &Keyless{Token: config.Token, Credentials: config.Credentials}, nil
	}
	return e.Identity, nil, nil // the nkey user of the default account
}

// userInOtherAccount is [Env.user] for an account other than the default account. It prefers a credentials file from
// the user's configuration to an nkey user of the run.
func (e *Env) userInOtherAccount(account string, config *cluster.ServerConfig) (Identity, *Keyless, error) {
	operatorMode := config.Credentials != "" // the servers accept no plain nkey users
	names := []string{account}
	if account == SystemAccount || account == config.System {
		names = []string{config.System, SystemAccount} // its real name and its alias
	}
	for _, name := range names {
		if file := config.Logins[name]; file != "" {
			return e.Identity, &Keyless{Credentials: file}, nil
		}
		if id, ok := e.Users[name]; ok && !operatorMode {
			return id, nil, nil
		}
	}
	if operatorMode {
		return Identity{}, nil, fmt.Errorf("no credentials file was given for the account %s", account)
	}
	return Identity{}, nil, fmt.Errorf("the run has no user in the account %s: add it to Cluster.Accounts", account)
}

// keylessOptions returns options that authenticate with a token, a credentials file or nothing at all. They clear the
// nkey, which a server without nkey users would reject.
func keylessOptions(token, credentials string) []nats.Option {
	return []nats.Option{func(o *nats.Options) error {
		o.Nkey, o.SignatureCB, o.Token = "", nil, token
		if credentials != "" {
			return nats.UserCredentials(credentials)(o)
		}
		return nil
	}}
}

// In wraps w so that its clients use the scope s.
func In(s Scope, w Workload) Workload {
	if s == (Scope{}) {
		return w
	}
	return &scoped{Workload: w, scope: s}
}

// Unwrap returns the workload and the scope that were passed to [In]. Any other workload has the zero scope. If the
// workload itself has an Unwrap method, Unwrap returns that method's result instead.
func Unwrap(w Workload) (_ Workload, scope Scope) {
	if s, ok := w.(*scoped); ok {
		w, scope = s.Workload, s.scope
	}
	if outer, ok := w.(interface{ Unwrap() Workload }); ok {
		w = outer.Unwrap()
	}
	return w, scope
}

// scoped is the workload that [In] returns.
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
