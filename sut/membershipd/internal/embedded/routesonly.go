package embedded

import (
	"fmt"
	"log/slog"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/users"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// waitingSuffix makes the name of a server that only asks whether the node may start. No node can
// have such a name. Under the node's own name the others would forget its storage statistics, and
// could no longer place streams on it.
const waitingSuffix = "~waits"

// RoutesOnly starts a server without JetStream and without clients. Through its routes a node
// that does not run yet can ask the others, with the usual authentication and encryption. stop
// frees the ports.
func RoutesOnly(opts *server.Options, id Identity, log *slog.Logger, set *workaround.Set,
	fail func(error)) (nc *nats.Conn, stop func(), err error) {
	opts.HTTPPort = 0
	opts.ServerName += waitingSuffix
	// nats-server opens its routes only with a listener for clients. This one is on loopback and
	// refuses everyone.
	opts.Host, opts.Port, opts.ClientAdvertise, opts.Cluster.NoAdvertise = "127.0.0.1", server.RANDOM_PORT, "", true
	auth := users.NewInternalAuthenticator(id.PublicKey, log)
	opts.CustomClientAuthentication = auth
	// Other nodes that are starting must count this one as a node with JetStream. Otherwise they
	// would form a smaller meta group for good.
	opts.JetStream = true
	srv, err := server.NewServer(opts)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrFailed, err)
	}
	opts.JetStream = false // the server shares the options, and reads this one at its start
	auth.Use(srv)
	events := NewEvents(log.With("from", "nats-server without JetStream"), set, fail)
	events.Joining = func() bool { return true }
	if err := events.Attach(srv, false); err != nil {
		return nil, nil, err
	}
	srv.Start()
	shut := func() {
		srv.Shutdown()
		srv.WaitForShutdown() // the node needs the ports
	}
	if nc, err = id.connect(srv, users.InternalName); err != nil {
		shut()
		return nil, nil, err
	}
	return nc, func() {
		nc.Close()
		shut()
	}, nil
}
