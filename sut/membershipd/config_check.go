package membershipd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/membershipd/internal/api"
	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/failover"
	"github.com/unibus/unibus/sut/membershipd/internal/signon"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// Check validates the configuration without accessing the disk. It returns the first error, which wraps [ErrConfig].
func (c Config) Check() error {
	for _, check := range []func() error{c.checkNames, c.checkAddresses, c.checkCluster, c.Files.Check, c.checkSites,
		c.checkTokens, c.checkSettings, c.checkStore, c.checkExposure} {
		if err := check(); err != nil {
			return fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	_, err := c.workarounds()
	return err
}

func (c Config) checkNames() error {
	switch {
	case c.Name == "":
		return errors.New("--name is required: the node's name, which must never change")
	case !streams.ValidName(c.Name):
		return fmt.Errorf("--name %q: want letters, digits, '-' and '_', at most 63", c.Name)
	case !streams.ValidName(c.ClusterName):
		return fmt.Errorf("--cluster-name %q: want letters, digits, '-' and '_', at most 63", c.ClusterName)
	case c.DataDir == "":
		return errors.New("--data-dir is required: the directory for all persistent data")
	}
	return nil
}

func (c Config) checkAddresses() error {
	for _, a := range []struct {
		flag, addr string
		optional   bool
	}{
		{"client-listen", c.ClientListen, false},
		{"client-advertise", c.ClientAdvertise, true},
		{"cluster-listen", c.ClusterListen, false},
		{"cluster-advertise", c.ClusterAdvertise, true},
		{"http-listen", c.HTTPListen, false},
		{"monitor-listen", c.MonitorListen, true},
		{"leafnode-listen", c.LeafnodeListen, true},
	} {
		if a.addr == "" && a.optional {
			continue
		}
		if _, _, err := splitAddress(a.addr); err != nil {
			return fmt.Errorf("--%s %q: %w", a.flag, a.addr, err)
		}
	}
	return nil
}

func (c Config) checkCluster() error {
	if len(c.Routes) == 0 || len(c.Routes) > api.MaxClusterSize {
		return fmt.Errorf("--routes lists %s: list all nodes of the cluster, including this one, at most %d",
			english.Plural(len(c.Routes), "node", ""), api.MaxClusterSize)
	}
	seen := map[string]bool{}
	for _, r := range c.Routes {
		if host, _, err := splitAddress(r); err != nil || host == "" {
			return fmt.Errorf("--routes: %q is not host:port", r)
		}
		if seen[r] {
			return fmt.Errorf("--routes lists %s twice; its length is the size of the cluster", r)
		}
		seen[r] = true
	}
	switch {
	case c.Replicas != 1 && c.Replicas != 3 && c.Replicas != 5:
		return fmt.Errorf("--replicas %d: want 1, 3 or 5", c.Replicas)
	case c.ClusterPassFile == "":
		return errors.New("--cluster-pass-file is required: it holds the password of the routes")
	case c.AuthMaxStaleness < 0:
		return fmt.Errorf("--auth-max-staleness %s: want a positive duration, or 0 for no limit", c.AuthMaxStaleness)
	case c.failoverAfter() < failover.MinLostTimeout || c.failoverAfter() > failover.MaxLostTimeout:
		return fmt.Errorf("--failover-after %s: want %s to %s", c.FailoverAfter,
			failover.MinLostTimeout, failover.MaxLostTimeout)
	case c.LameDuck < 0 || c.LameDuck > maxLameDuck:
		return fmt.Errorf("--lame-duck %s: want 0 to %s", c.LameDuck, maxLameDuck)
	}
	return nil
}

// checkTokens validates the OIDC settings. They require TLS, because anyone who intercepts a token can log in with it.
func (c Config) checkTokens() error {
	switch {
	case c.OIDCIssuer == "" && c.OIDCAudience == "" && len(c.OIDCRoles)+len(c.OIDCClients) == 0:
		return nil
	case c.OIDCIssuer == "" || c.OIDCAudience == "" || c.OIDCClaim == "":
		return errors.New("--oidc-issuer, --oidc-audience and --oidc-claim: give all three or none")
	case !strings.HasPrefix(c.OIDCIssuer, "https://"):
		return fmt.Errorf("--oidc-issuer %q: want a URL with https", c.OIDCIssuer)
	case c.TLSCert == "":
		return errors.New("--oidc-issuer needs --tls-cert: clients would send their tokens in plain text")
	}
	return signon.GroupRoles(c.OIDCRoles).Check()
}

func (c Config) checkStore() error {
	switch {
	case c.Store != StoreKV:
		return fmt.Errorf("--store %q: the only store is %q", c.Store, StoreKV)
	case c.ScrubRate != 0 && c.ScrubRate < minScrubRate:
		return fmt.Errorf("--scrub-rate %d: want at least %dK, or 0 for no scrub", c.ScrubRate, minScrubRate>>10)
	case c.ScrubRate != 0 && c.ScrubInterval < time.Second:
		return fmt.Errorf("--scrub-interval %s: want at least 1s; --scrub-rate 0 turns the scrub off", c.ScrubInterval)
	case c.MaxMemory < 1<<20:
		return fmt.Errorf("--max-memory %d: want at least 1M", c.MaxMemory)
	case c.MaxStore < minMaxStore:
		return fmt.Errorf("--max-store %d: want at least %dM, for the control plane", c.MaxStore, minMaxStore>>20)
	}
	if err := c.translateOnDamage(); err != nil {
		return err
	}
	switch c.OnCorruption {
	case repair.PolicyRepair, repair.PolicySalvage, repair.PolicyHalt, repair.PolicyIgnore:
	default:
		return fmt.Errorf("--on-corruption %q: want %s, %s, %s or %s", c.OnCorruption,
			repair.PolicyRepair, repair.PolicySalvage, repair.PolicyHalt, repair.PolicyIgnore)
	}
	if c.OnClock != clock.StayOut && c.OnClock != clock.Ignore {
		return fmt.Errorf("--on-clock %q: want %s or %s", c.OnClock, clock.StayOut, clock.Ignore)
	}
	_, err := c.syncInterval()
	return err
}

// checkSettings rejects settings in the configuration file that need a flag which is not set, or that would bypass the
// protection that a flag asks for.
func (c Config) checkSettings() error {
	f := *c.settings() // a copy, so that the errors are not added to the Config's file
	for name, needs := range map[string]string{"tls": c.TLSCert, "cluster.tls": c.ClusterTLSCert} {
		if needs == "" {
			f.Refuse(name, "needs cert_file and key_file")
		}
	}
	if c.MonitorListen == "" {
		f.Refuse("http_base_path", "needs http_port")
	}
	switch w := f.Options.Websocket; {
	case !w.NoTLS && c.TLSCert == "" && c.WebsocketTLSCert == "":
		f.Refuse("websocket", "needs a block tls, or --tls-cert, or no_tls: true")
	case w.NoTLS && c.TLSClientAuth == certs.ClientAuthVerify:
		f.Refuse("websocket.no_tls", "clients would get in without the certificate that the client port asks for")
	case c.plainWebsocket() && c.OIDCIssuer != "":
		f.Refuse("websocket.no_tls", "clients would send their tokens in plain text: listen on loopback, behind a proxy")
	}
	return f.Err()
}
