package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/cmd/internal/buildinfo"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/membershipd"
)

const serveExample = `  membershipd serve --name n1 --data-dir /var/lib/unibus --routes n1:6222,n2:6222,n3:6222 \
    --cluster-pass-file /etc/unibus/cluster.pass --static-keys-file /etc/unibus/keys --http-listen 0.0.0.0:8080 \
    --tls-cert client.crt --tls-key client.key \
    --cluster-tls-cert route.crt --cluster-tls-key route.key --cluster-tls-ca route-ca.crt

  UNIBUS_NAME=n1 UNIBUS_DATA_DIR=/var/lib/unibus UNIBUS_ROUTES=n1:6222,n2:6222,n3:6222 \
    UNIBUS_CLUSTER_PASS_FILE=/etc/unibus/cluster.pass UNIBUS_NO_TLS=true membershipd serve

  membershipd serve --check --config /etc/unibus/nats.conf`

// serveFlags holds flags that need parsing.
type serveFlags struct {
	config              string
	routes, remotes     string
	maxMemory, maxStore string
	scrubRate           string
	logLevel, logFormat string
	check               bool
}

func newServe(getenv func(string) string) *cobra.Command {
	cfg := membershipd.DefaultConfig()
	var f serveFlags
	c := &cobra.Command{
		Use: "serve", Short: "Run a node", Args: cobra.NoArgs, Example: serveExample,
		Long: `Run a node. On SIGTERM or SIGINT the node moves its leaders and clients to the other nodes and then
exits; a second signal stops it immediately. SIGHUP reloads certificates, keys and CAs. They are
also reloaded automatically when the files change. Every flag except --check can also be given in the
environment: --data-dir as UNIBUS_DATA_DIR. A flag takes precedence. An unknown UNIBUS_ variable is an
error, except for UNIBUS_CHAOS_* and names with the word TEST. Secrets are given as files only.

The ports for clients, routes and leaf nodes listen beyond loopback only with a certificate, or
with --no-tls.

A binary whose nats-server lacks known fixes listens only on loopback. "make build" and the release
packages embed a server that has them; plain "go build" does not.

--config adds a file in nats-server's syntax, of at most 4 MiB: websockets, max_payload, encryption
at rest, tags, JetStream's limits and more. The node rejects, and names, any setting that would
break one of its guarantees or that contradicts a flag. It reads the file only when it starts.`,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := fillServeFromEnv(c.Flags(), getenv); err != nil {
				return err
			}
			if err := f.apply(&cfg, c.ErrOrStderr()); err != nil {
				return err
			}
			cfg.TestCluster = getenv(testClusterVariable) == "1"
			if f.config != "" {
				if err := cfg.ReadSettings(f.config, c.Flags().Changed); err != nil {
					return err
				}
			}
			if f.check {
				return checkSettings(c.OutOrStdout(), cfg, f.config != "")
			}
			warnAboutClientVariables(cfg.Log, getenv)
			cfg.EndOnDamage = true // see restartToRepair
			d, err := membershipd.New(cfg)
			if err != nil {
				return err
			}
			defer onHangup(d.Reload)()
			if getenv("GOGC") == "" { // else the operator has chosen when to collect
				go runIdleGC(c.Context())
			}
			return failed(restartToRepair(c.Context(), cfg.Log, d.Run(c.Context())))
		},
	}
	addServeFlags(c, &cfg, &f)
	return c
}

// checkSettings prints what the node would take from its file. With the one required flag that no file
// replaces, it checks all that a start checks before it touches the disk.
func checkSettings(out io.Writer, cfg membershipd.Config, hasFile bool) error {
	names, warnings := cfg.Settings()
	verdict := "The file is valid. To check it together with the node's other settings, " +
		"also give the node's flags or variables."
	if cfg.ClusterPassFile != "" || !hasFile {
		if err := cfg.Check(); err != nil {
			return err
		}
		verdict = "The settings are valid. Not checked: ports, the store, and files with certificates and keys."
	}
	var report strings.Builder
	for _, name := range names {
		fmt.Fprintln(&report, "taken:", name)
	}
	for _, w := range warnings {
		fmt.Fprintln(&report, "warning:", w)
	}
	_, err := fmt.Fprintln(out, report.String()+verdict)
	return err
}

// onHangup calls f at every SIGHUP until stop is called.
func onHangup(f func()) (stop func()) {
	ch := make(chan os.Signal, 1)
	signal.Notify(ch, syscall.SIGHUP)
	done := make(chan struct{})
	go func() {
		for {
			select {
			case <-ch:
				f()
			case <-done:
				return
			}
		}
	}()
	return func() {
		signal.Stop(ch)
		close(done)
	}
}

func addServeFlags(c *cobra.Command, cfg *membershipd.Config, f *serveFlags) {
	fl := c.Flags()
	fl.StringVarP(&f.config, "config", "c", "", "`file` with settings in nats-server's syntax; empty for none")
	fl.BoolVarP(&f.check, "check", "t", false, "check the settings and exit; with only --config, check only that file")
	fl.StringVar(&cfg.Name, "name", "", "name of this node; must never change")
	fl.StringVar(&cfg.ClusterName, "cluster-name", cfg.ClusterName, "name of the cluster")
	fl.StringVar(&cfg.DataDir, "data-dir", "", "directory for all persistent data")
	fl.StringVar(&cfg.ClientListen, "client-listen", cfg.ClientListen, "`host:port` for NATS clients")
	fl.StringVar(&cfg.ClientAdvertise, "client-advertise", "", "`host:port` to advertise to clients, if different "+
		"from the listen address")
	fl.StringVar(&cfg.ClusterListen, "cluster-listen", cfg.ClusterListen, "`host:port` for routes")
	fl.StringVar(&cfg.ClusterAdvertise, "cluster-advertise", "", "`host:port` to advertise to other nodes, if "+
		"different from the listen address")
	fl.StringVar(&cfg.HTTPListen, "http-listen", cfg.HTTPListen,
		"`host:port` for /livez /readyz /healthz /statusz /metrics")
	fl.StringVar(&cfg.MonitorListen, "monitor-listen", "",
		"`host:port` for nats-server's own monitoring, which has no authentication; empty for none")
	fl.StringVar(&f.routes, "routes", "",
		"route addresses of all nodes, including this one, as `host:port,...`; a new cluster needs 3 to 7")
	fl.BoolVar(&cfg.NewCluster, "new-cluster", false,
		"let a majority of the nodes form the cluster without waiting for the rest; use it only for the first start, "+
			"when no node has ever held data")
	fl.StringVar(&cfg.Store, "store", cfg.Store, "where the control plane stores its data; the only value is kv")
	fl.IntVar(&cfg.Replicas, "replicas", cfg.Replicas, "number of replicas of the control plane's buckets; never reduced")
	fl.StringVar(&cfg.Sync, "sync", cfg.Sync, "when writes are synced to disk: always, or once per `duration`")
	fl.StringVar(&cfg.ClusterPassFile, "cluster-pass-file", "",
		"`file` with the route password, mode 0600 or 0400; a second line may hold another password that is also accepted")
	fl.StringVar(&cfg.InternalIDFile, "internal-id-file", "",
		"`file` with the nkey seed of this node; the first start creates it (default DATA-DIR/internal.nk)")
	fl.StringVar(&cfg.StaticKeysFile, "static-keys-file", "",
		"`file` that lists clients without a user record, one \"PUBLIC-USER-NKEY [admin|system]\" per line; system is "+
			"for NATS tools in account SYS")
	fl.StringVar(&cfg.TLSCert, "tls-cert", "", "`file` with the TLS certificate for clients and leaf nodes")
	fl.StringVar(&cfg.TLSKey, "tls-key", "", "`file` with the key of --tls-cert, mode 0600 or 0400")
	fl.StringVar(&cfg.TLSCA, "tls-ca", "",
		"`file` with the CAs that sign client certificates, for --tls-client-auth verify")
	fl.StringVar(&cfg.TLSClientAuth, "tls-client-auth", cfg.TLSClientAuth,
		"whether clients need a certificate: none or verify")
	fl.StringVar(&cfg.ClusterTLSCert, "cluster-tls-cert", "",
		"`file` with this node's TLS certificate for incoming and outgoing routes")
	fl.StringVar(&cfg.ClusterTLSKey, "cluster-tls-key", "",
		"`file` with the key of --cluster-tls-cert, mode 0600 or 0400")
	fl.StringVar(&cfg.ClusterTLSCA, "cluster-tls-ca", "",
		"`file` with the CAs that sign route certificates; must differ from the client CAs")
	fl.BoolVar(&cfg.NoTLS, "no-tls", false,
		"let ports without a certificate listen beyond loopback; messages and the route password then cross the "+
			"network in plain text")
	fl.StringVar(&cfg.OIDCIssuer, "oidc-issuer", "",
		"`URL` of the OpenID Connect issuer for single sign-on; empty for none")
	fl.StringVar(&cfg.OIDCAudience, "oidc-audience", "",
		"this cluster's client `ID` at the issuer, which tokens must have as their audience")
	fl.StringSliceVar(&cfg.OIDCClients, "oidc-clients", nil,
		"client `IDs` other than the audience that may request tokens (the azp claim)")
	fl.StringVar(&cfg.OIDCClaim, "oidc-claim", cfg.OIDCClaim,
		"token `claim` that identifies the user; users must not be able to change it")
	fl.StringSliceVar(&cfg.OIDCRoles, "oidc-roles", nil,
		"`GROUP:ROLE,...` assigns roles to single sign-on users by their groups at the issuer; the first matching group "+
			"applies")
	fl.StringVar(&cfg.OIDCGroups, "oidc-groups", cfg.OIDCGroups,
		"token `claim` that lists the user's groups, for --oidc-roles")
	fl.StringVar(&cfg.LeafnodeListen, "leafnode-listen", "",
		"`host:port` for other sites, which mirror streams of this cluster; empty for none")
	fl.StringVar(&f.remotes, "leafnode-remotes", "",
		"leaf node addresses of the first site, as `host:port,...`, if this cluster mirrors its streams")
	fl.StringVar(&cfg.LeafnodeNkeyFile, "leafnode-nkey-file", "",
		"`file` with the nkey seed of this site's user at the first site, mode 0600 or 0400")
	fl.StringVar(&cfg.LeafnodeCA, "leafnode-ca", "",
		"`file` with the CAs that sign the first site's certificates; requires encrypted connections")
	fl.BoolVar(&cfg.Enforce, "enforce", cfg.Enforce, "limit every user to the permissions of its role and rooms")
	fl.Var(spelling.Flag(&cfg.AuthMaxStaleness, cfg.AuthMaxStaleness), "auth-max-staleness",
		"stop serving users when this node could not confirm their records for this `duration`; 0 for no limit")
	fl.StringVar(&cfg.SeedFile, "seed-file", "",
		"`file` with the first administrators, from \"user add --store seed\"; imported once, when the cluster forms")
	fl.Var(spelling.Flag(&cfg.LameDuck, cfg.LameDuck), "lame-duck",
		"time allowed for moving clients to other nodes after SIGTERM")
	fl.BoolVar(&cfg.FastFailover, "fast-failover", cfg.FastFailover,
		"elect new leaders as soon as a quorum has lost contact with the old ones; if false, wait for nats-server's "+
			"election timeout of 4 to 9 s")
	fl.Var(spelling.Flag(&cfg.FailoverAfter, cfg.FailoverAfter), "failover-after",
		"replace a leader that is silent for this `duration`, 700ms to 5s; with less than the default, a short pause "+
			"makes publishes time out, and stalls JavaScript and Java workers for 30 to 90 s")
	fl.StringVar(&cfg.OnCorruption, "on-corruption", cfg.OnCorruption,
		"what to do with a damaged store: repair (from other nodes), salvage (without waiting for other nodes), halt, or "+
			"ignore (do not verify the store); halt does not resync replicas that differ, and ignore does not compare them")
	fl.StringVar(&f.scrubRate, "scrub-rate", "16M",
		"`bytes` per second for the scrub (the background verification of the store) and for comparing replicas, with K, "+
			"M or G; 0 disables both")
	fl.Var(spelling.Flag(&cfg.ScrubInterval, cfg.ScrubInterval), "scrub-interval",
		"pause between two scrub passes, and between two comparisons of the replicas")
	fl.StringVar(&cfg.OnClock, "on-clock", cfg.OnClock,
		"what to do when this node's clock differs from the other nodes: stay-out stops the node until the clock is "+
			"right, ignore only reports it")
	fl.StringVar(&f.maxMemory, "max-memory", "256M", "JetStream's memory limit, with K, M or G")
	fl.StringVar(&f.maxStore, "max-store", "10G",
		"JetStream's file storage limit, with K, M or G; the control plane reserves 320M of it")
	fl.StringVar(&f.logLevel, "log-level", "info", "debug, info, warn or error")
	fl.StringVar(&f.logFormat, "log-format", "text", "text or json")
	addServerFlags(fl, cfg)
	addOnDamageFlag(fl, cfg)
}

func (f *serveFlags) apply(cfg *membershipd.Config, logs io.Writer) (err error) {
	cfg.Version = buildinfo.Version(version)
	cfg.Routes, cfg.LeafnodeRemotes = membershipd.ParseRoutes(f.routes), membershipd.ParseRoutes(f.remotes)
	if cfg.FailoverAfter == 0 { // in a Config that means the default
		return errors.New("--failover-after 0: want 700ms to 5s")
	}
	if cfg.MaxMemory, err = membershipd.ParseBytes(f.maxMemory); err != nil {
		return fmt.Errorf("--max-memory: %w", err)
	}
	if cfg.MaxStore, err = membershipd.ParseBytes(f.maxStore); err != nil {
		return fmt.Errorf("--max-store: %w", err)
	}
	if cfg.ScrubRate, err = membershipd.ParseBytes(f.scrubRate); err != nil {
		return fmt.Errorf("--scrub-rate: %w", err)
	}
	cfg.Log, err = f.logger(logs)
	return err
}

func (f *serveFlags) logger(w io.Writer) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(f.logLevel)); err != nil {
		return nil, fmt.Errorf("--log-level %q: want debug, info, warn or error", f.logLevel)
	}
	opts := &slog.HandlerOptions{Level: level}
	switch f.logFormat {
	case "text":
		return slog.New(slog.NewTextHandler(w, opts)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, opts)), nil
	}
	return nil, fmt.Errorf("--log-format %q: want text or json", f.logFormat)
}
