package membershipd

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/memory"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// Settings of the embedded server without a flag.
const (
	// A route outlasts each pause that a stock client does, with its timeout of 5 s. Then it closes, so that queue
	// groups and direct gets avoid the silent node. Elections do not wait for that.
	routePingInterval = time.Second
	routeMaxPingsOut  = 7

	// The lame duck mode of nats-server first moves leaders, which takes a second if there are any.
	// Then it stops JetStream and tells the clients. After the grace period it closes them one by
	// one.
	leaderTransfer  = time.Second
	minClientMove   = 200 * time.Millisecond
	graceDivisor    = 10
	connectAttempts = 30 // failed attempts to reach a route between two log lines

	concurrentIO = 4096 // the default of nats-server
)

// accountsConfig defines the accounts. Only nats-server's own configuration language can enable
// JetStream for an account before the server starts. The import shares the caller's identity with
// the control API.
//
// BUS has a limit on all nodes together, with every replica counted. Both accounts share each
// node's store. On a full store nats-server drops out of every replicated stream, so users could
// stop the control plane.
const accountsConfig = `
accounts {
  SYS: {limits: {max_payload: 1MB}}
  %s
  CONTROL: {
    jetstream: enabled
    limits: {max_payload: 1MB}
    exports: [
      {service: "unibus.v1.>", accounts: [BUS]}
      {service: "$SRV.>", accounts: [BUS], response: stream}
    ]
  }
  BUS: {
    jetstream: {max_file: %d}
    limits: {max_payload: %d, max_subscriptions: %d}
    %s
    imports: [
      {service: {account: CONTROL, subject: "unibus.v1.>"}, share: true}
      {service: {account: CONTROL, subject: "$SRV.>"}}
    ]
  }
}
system_account: SYS
`

// serverOptions translates the settings. nats-server neither logs nor shows routePass.
func serverOptions(c Config, nodes int, routePass string, tls *certs.Set) (*server.Options, error) {
	o := &server.Options{}
	file := &c.settings().Options
	payload := cmp.Or(int(file.MaxPayload), server.MAX_PAYLOAD_SIZE)
	sites, exports := c.siteAccounts(c.ClusterName)
	accounts := fmt.Sprintf(accountsConfig, sites, usersStore(c, nodes), payload, cmp.Or(file.MaxSubs, -1), exports)
	if err := o.ProcessConfigString(accounts); err != nil {
		return nil, fmt.Errorf("define the accounts: %w", err)
	}
	o.ServerName = c.Name
	o.NoSigs = true
	o.DisableJetStreamBanner = true
	o.AlwaysEnableNonce = true
	o.AuthTimeout = cmp.Or(file.AuthTimeout, authTimeout) + file.TLSTimeout // the firewall's handshake counts too
	o.MaxConn = c.maxConnections()
	o.ConnectErrorReports = connectAttempts
	o.ReconnectErrorReports = connectAttempts
	setLameDuck(o, c.LameDuck)
	if err := setAddresses(o, c); err != nil {
		return nil, err
	}
	setRoutes(o, c, routePass)
	tls.Apply(o)
	o.Cluster.TLSTimeout = cmp.Or(file.Cluster.TLSTimeout, o.Cluster.TLSTimeout)
	if err := c.settings().Apply(o); err != nil {
		return nil, err
	}
	c.clientLimits().Apply(o)
	return o, setJetStream(o, c)
}

// maxToken is in bytes. A token of single sign-on lists the user's groups.
const maxToken = 32 << 10

func (c Config) clientLimits() firewall.Limits {
	file := &c.settings().Options
	l := firewall.Limits{Payload: int(file.MaxPayload), Line: int(file.MaxControlLine)}
	if c.OIDCIssuer != "" {
		l.Token = maxToken
	}
	return l
}

// roleLimits are what no role exceeds on this node.
func (c Config) roleLimits() access.Limits {
	file := &c.settings().Options
	return access.Limits{Subscriptions: max(file.MaxSubs, 0), Pending: file.MaxPending, Payload: int(file.MaxPayload)}
}

// firewall has all ports for clients of a server with these options.
func (c Config) firewall(o *server.Options, tls *certs.Set, log *slog.Logger, fail func(error)) firewall.Options {
	f := firewall.Options{
		Address: net.JoinHostPort(o.Host, strconv.Itoa(o.Port)), TLS: tls.Of(certs.Clients).TLSConfig(),
		PerSource: max(1, o.MaxConn/sourceShare), Limits: c.clientLimits(), Log: log,
		Fail: func(err error) { fail(fmt.Errorf("%w: listen for clients: %w", embedded.ErrFailed, err)) },
	}
	if w := c.settings().Options.Websocket; w.Port != 0 {
		if w.Host = anyHost(w.Host); !w.NoTLS {
			w.TLSConfig = cmp.Or(tls.Of(certs.Websockets).TLSConfig(), f.TLS)
		}
		f.Websocket = &w
	}
	return f
}

// storeMargin reserves one part in so many. nats-server counts writes only about every second, so
// users can exceed their limit for a moment.
const storeMargin = 20

// usersStore returns the limit of all users' streams on all nodes together: what the control plane
// does not reserve.
func usersStore(c Config, nodes int) int64 {
	return int64(nodes) * (c.MaxStore - c.MaxStore/storeMargin - streams.ReservedBytes())
}

// sourceShare is the part of a node's connections that one address can have, one in so many.
const sourceShare = 2

// maxConnections limits the clients of this node, including those that have not logged in.
func (c Config) maxConnections() int {
	return min(cmp.Or(c.settings().Options.MaxConn, server.DEFAULT_MAX_CONNECTIONS), descriptors.MaxClients())
}

func setLameDuck(o *server.Options, d time.Duration) {
	o.LameDuckDuration = max(d-leaderTransfer, minClientMove)
	o.LameDuckGracePeriod = o.LameDuckDuration / graceDivisor
}

func setAddresses(o *server.Options, c Config) (err error) {
	if o.Host, o.Port, err = splitAddress(c.ClientListen); err != nil {
		return fmt.Errorf("client address: %w", err)
	}
	if o.Cluster.Host, o.Cluster.Port, err = splitAddress(c.ClusterListen); err != nil {
		return fmt.Errorf("route address: %w", err)
	}
	if c.MonitorListen != "" {
		if o.HTTPHost, o.HTTPPort, err = splitAddress(c.MonitorListen); err != nil {
			return fmt.Errorf("monitoring address: %w", err)
		}
	}
	o.Host, o.Cluster.Host = anyHost(o.Host), anyHost(o.Cluster.Host)
	o.ClientAdvertise, o.Cluster.Advertise = c.ClientAdvertise, c.ClusterAdvertise
	return nil
}

// setRoutes lists all nodes. Their number tells nats-server the size of the meta group.
func setRoutes(o *server.Options, c Config, pass string) {
	o.Cluster.Name = c.ClusterName
	o.Cluster.Username, o.Cluster.Password = routeUser, pass
	if c.ClusterPassFile != "" {
		o.CustomRouterAuthentication = routePasswords(c.ClusterPassFile)
	}
	o.Cluster.AuthTimeout = authTimeout
	o.Cluster.PingInterval, o.Cluster.MaxPingsOut = routePingInterval, routeMaxPingsOut
	for _, r := range c.Routes {
		o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: r, User: url.UserPassword(routeUser, pass)})
	}
}

func setJetStream(o *server.Options, c Config) error {
	interval, err := c.syncInterval()
	if err != nil {
		return err
	}
	o.JetStream = true
	o.StoreDir = c.DataDir // nats-server creates the directory "jetstream" in it
	o.JetStreamMaxMemory, o.JetStreamMaxStore = c.MaxMemory, c.MaxStore
	o.JetStreamKey, o.JetStreamOldKey, o.JetStreamCipher = c.Encryption.Key, c.Encryption.PrevKey, c.Encryption.Cipher
	o.JetStreamConcurrentIOs = cmp.Or(o.JetStreamConcurrentIOs, min(concurrentIO, descriptors.MaxIO()))
	queueBytes, queueMsgs := memory.StreamQueueLimits(memory.AvailableBytes())
	o.StreamMaxBufferedSize = cmp.Or(o.StreamMaxBufferedSize, queueBytes)
	o.StreamMaxBufferedMsgs = cmp.Or(o.StreamMaxBufferedMsgs, queueMsgs)
	o.SyncAlways, o.SyncInterval = interval == 0, interval
	if mutant.Planted == mutant.SyncNotAlways {
		o.SyncAlways, o.SyncInterval = false, 10*time.Second
	}
	return nil
}

// embedding returns what the settings decide about the server that opens the store.
func (c Config) embedding(o *server.Options, guard *repair.Guard, log *slog.Logger) embedded.Config {
	return embedded.Config{
		DataDir: c.DataDir, Keys: c.Encryption.keys(), Options: o, CampaignAfterProbation: !c.FastFailover,
		GiveUpProbation: c.OnCorruption == repair.PolicySalvage, RepairGuard: guard, Log: log,
		ConvertEncryption: func(ctx context.Context) error { return c.Encryption.reencryptStore(ctx, c.DataDir, guard, log) },
	}
}
