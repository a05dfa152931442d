package membershipd

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/api"
	"github.com/unibus/unibus/sut/membershipd/internal/signon"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

// This file wires up authentication for a node. Users, roles and rooms (named sets of subjects with members) are
// stored in replicated KV buckets. Each node follows them into a users.Cache, which it also saves to disk, and
// decides logins from that cache. A seed file lists the first administrators of a new cluster.

// accessPlane is the part of a node that authenticates clients and keeps its cache of users, roles and rooms current.
type accessPlane struct {
	log       *slog.Logger
	evaluator *nodeHealth // knows whether there is a quorum, and which peers are up
	enforce   bool        // whether roles and rooms limit the users; kept for the health report

	users  *users.Cache
	signOn signon.Service // if its Issuer is nil, the node accepts no OIDC tokens

	seeder  atomic.Pointer[api.Seeder]
	seeding atomic.Bool // the seed file may still have to be imported
}

// newAccessPlane creates the access plane. The current function must return nil until the server is running.
func newAccessPlane(cfg Config, log *slog.Logger, eval *nodeHealth, current func() *runningParts) *accessPlane {
	a := &accessPlane{log: log, evaluator: eval, enforce: cfg.Enforce}
	a.users = users.New(users.Config{Node: cfg.Name, Dir: cfg.accessDir(), Enforce: cfg.Enforce,
		MaxStaleness: cfg.AuthMaxStaleness, Limits: cfg.roleLimits()}, log)
	a.signOn = signon.Service{
		Users: a.users, Roles: cfg.OIDCRoles, GroupsClaim: cfg.OIDCGroups, Log: log,
		Quorum: func() health.Quorum { return eval.View().Quorum },
		Client: func() (*control.Client, error) {
			if r := current(); r != nil {
				return control.New(r.Bus), nil // Bus is the node's connection to the users' account
			}
			return nil, errors.New("the node is starting")
		},
	}
	if cfg.OIDCIssuer != "" {
		a.signOn.Issuer = sso.New(cfg.OIDCIssuer, cfg.OIDCAudience, cfg.OIDCClaim, cfg.OIDCGroups, log)
		a.signOn.Issuer.AllowClients(cfg.OIDCClients)
	}
	return a
}

// load reads the cached users from disk, so that they can log in while the cluster has no quorum.
func (a *accessPlane) load(s secrets) error {
	a.seeding.Store(s.seedFile != nil)
	return a.users.Load(s.identity.PublicKey)
}

// identities returns everyone who may log in: the daemon itself, the statically configured users, and the cached
// users.
func (a *accessPlane) identities(s secrets) users.Identities {
	return users.NewIdentities(s.identity.PublicKey, s.staticKeys, a.users)
}

// authenticator returns the server's client authenticator, which reports the result of each login to outcome.
func (a *accessPlane) authenticator(s secrets, outcome func(ok bool)) *users.Authenticator {
	auth := a.identities(s).Authenticator(a.log, outcome)
	if a.signOn.Issuer != nil {
		auth.AcceptTokens(a.signOn.Login)
	}
	return auth
}

// start launches the tasks that keep the user cache and the OIDC issuer's keys current, save the cache to disk, and
// remove the consumers of former users.
func (a *accessPlane) start(ctx context.Context, tasks *supervisor.Group, r *runningParts) error {
	tasks.Go("consumers of former users", func(ctx context.Context) {
		a.users.RemoveConsumers(ctx, streams.Client{NC: r.Bus}, a.evaluator.peersUp)
	})
	if a.signOn.Issuer != nil {
		tasks.Go("OIDC issuer", a.signOn.Issuer.Run)
	}
	a.users.Watch(ctx, tasks.WaitGroup("bucket watchers"), r.js())
	// Control is the node's connection to the daemon's own account.
	tasks.Go("users on disk", func(ctx context.Context) { a.users.Persist(ctx, r.Control) })
	tasks.GoOrFail("refresh of users", func(ctx context.Context) error { return a.users.Refresh(ctx, r.Control) })
	return nil
}

// importSeedFile imports the initial administrators from the seed file, in the background.
func (a *accessPlane) importSeedFile(tasks *supervisor.Group, seeder *api.Seeder) {
	a.seeder.Store(seeder)
	tasks.Go("seed file", func(ctx context.Context) {
		seeder.Run(ctx)
		a.seeding.Store(false)
	})
}

// userByKey returns the name of the user who has the given public key.
func (a *accessPlane) userByKey(key string) (string, bool) { return a.users.Index().Holder(key) }

// fillHealthFacts fills in the health facts about users.
func (a *accessPlane) fillHealthFacts(f *health.Facts) {
	f.UsersLoaded = a.users.Loaded()
	f.SeedPending = a.seeding.Load()
	f.Enforce = a.enforce
}
