package membershipd

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/membershipd/api"
	"github.com/unibus/unibus/sut/membershipd/certs"
	"github.com/unibus/unibus/sut/membershipd/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/settings"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/membershipd/streams"
	"github.com/unibus/unibus/sut/spelling"
)

// Defaults and limits of the settings.
const (
	// EnvPrefix precedes a flag's name in the environment, in upper case and with underscores.
	EnvPrefix = "UNIBUS_"
	// StoreKV keeps the control plane in replicated JetStream buckets. There is no other store yet.
	StoreKV = "kv"
	// SyncAlways syncs every write before it is acknowledged.
	SyncAlways = "always"

	defaultReplicas  = 3
	defaultLameDuck  = 2 * time.Second
	defaultMaxMemory = 256 << 20
	defaultMaxStore  = 10 << 30

	minClusterSize = 3         // of a new cluster: a smaller one cannot lose a node
	minMaxStore    = 512 << 20 // the control plane reserves most of this (see streams.ReservedBytes)
	maxLameDuck    = 10 * time.Minute
)

// Config holds all settings of a node. Start from [DefaultConfig], and see [Config.Check].
type Config struct {
	Name             string
	ClusterName      string
	DataDir          string
	ClientListen     string
	ClientAdvertise  string
	ClusterListen    string
	ClusterAdvertise string
	HTTPListen       string
	MonitorListen    string
	Routes           []string // host:port of all nodes, including this one; the first start needs at least three
	Store            string
	Replicas         int
	Sync             string // SyncAlways or a duration
	ClusterPassFile  string
	InternalIDFile   string // "" means internal.nk in DataDir
	StaticKeysFile   string // "" means none
	// NewCluster says that no node has ever held data. A majority of empty nodes with this setting
	// then suffices for the first start.
	NewCluster bool
	// Enforce limits every user to the permissions of its role and rooms. Without it, users may do
	// everything in account BUS.
	Enforce bool
	// AuthMaxStaleness is how long users can log in after this node last had their current records.
	// 0 means for ever.
	AuthMaxStaleness time.Duration
	SeedFile         string   // the first administrators, imported once when the cluster forms; "" means none
	OIDCIssuer       string   // URL of the OpenID Connect issuer whose tokens let users in; "" for none
	OIDCAudience     string   // whom its tokens must be for
	OIDCClaim        string   // the claim that names the user
	OIDCRoles        []string // GROUP:ROLE, see groupRoles; empty for users that administrators add
	OIDCGroups       string   // the claim with the groups
	OIDCClients      []string // see sso.Issuer.AllowClients
	certs.Files
	Sites
	LameDuck     time.Duration
	MaxMemory    int64
	MaxStore     int64
	OnCorruption string // what to do about damage in the store: see package repair
	OnDamage     string // the former name of OnCorruption, with values of its own; "" to go by that
	OnClock      string // what to do about a wrong clock: clock.StayOut or clock.Ignore
	Version      string
	Encryption   Encryption // see ReadSettings

	EndOnDamage   bool          // Run returns repair.ErrDamaged even if it could repair in this process
	ScrubRate     int64         // bytes a second that the scrub reads; 0 for no scrub
	ScrubInterval time.Duration // between two of its passes

	FastFailover bool // elect new leaders as soon as a quorum has lost the old ones

	// Log receives the lines of the daemon and its embedded server. nil discards them.
	Log *slog.Logger

	file *settings.File // see ReadSettings; nil for none
}

// DefaultConfig returns every setting that does not depend on the host.
func DefaultConfig() Config {
	return Config{
		ClusterName:   "unibus",
		ClientListen:  "0.0.0.0:4222",
		ClusterListen: "0.0.0.0:6222",
		HTTPListen:    "127.0.0.1:8080",
		Store:         StoreKV,
		Replicas:      defaultReplicas,
		Sync:          SyncAlways,
		Files:         certs.Files{TLSClientAuth: certs.ClientAuthNone},
		Enforce:       true,
		OIDCClaim:     "email",
		OIDCGroups:    "groups",
		LameDuck:      defaultLameDuck,
		MaxMemory:     defaultMaxMemory,
		MaxStore:      defaultMaxStore,
		OnCorruption:  repair.PolicyRepair,
		ScrubRate:     defaultScrubRate,
		ScrubInterval: defaultScrubInterval,
		OnClock:       clock.StayOut,
		FastFailover:  true,
		Version:       "devel",
	}
}

// ErrConfig is wrapped by errors that a change of the settings fixes.
var ErrConfig = errors.New("configuration")

// Check returns the first error in the settings. It does not use the disk.
func (c Config) Check() error {
	for _, check := range []func() error{c.checkNames, c.checkAddresses, c.checkCluster, c.Files.Check, c.checkSites,
		c.checkTokens, c.checkSettings, c.checkStore} {
		if err := check(); err != nil {
			return fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	return nil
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
		return fmt.Errorf("--routes lists %d nodes: list all nodes of the cluster, including this one, at most %d",
			len(c.Routes), api.MaxClusterSize)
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
	case c.LameDuck < 0 || c.LameDuck > maxLameDuck:
		return fmt.Errorf("--lame-duck %s: want 0 to %s", c.LameDuck, maxLameDuck)
	}
	return nil
}

// checkTokens refuses tokens in plain text: whoever reads one can use it.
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
	return groupRoles(c.OIDCRoles).check()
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
		return fmt.Errorf("--max-store %d: want at least %dM, which the control plane reserves", c.MaxStore, minMaxStore>>20)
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

// syncInterval returns 0 for SyncAlways.
func (c Config) syncInterval() (time.Duration, error) {
	if c.Sync == SyncAlways {
		return 0, nil
	}
	d, err := spelling.ParseDuration(c.Sync)
	if err != nil || d <= 0 {
		return 0, fmt.Errorf("--sync %q: want %q or a duration such as 2m", c.Sync, SyncAlways)
	}
	return d, nil
}

func (c Config) internalIDFile() string {
	if c.InternalIDFile != "" {
		return c.InternalIDFile
	}
	return filepath.Join(c.DataDir, "internal.nk")
}

func (c Config) accessDir() string { return filepath.Join(c.DataDir, "access") }

func (c Config) logger() *slog.Logger {
	if c.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return c.Log
}

// splitAddress requires a port from 1 to 65535. To nats-server the port 0 means its default.
func splitAddress(addr string) (string, int, error) {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, errors.New("want host:port")
	}
	port, err := strconv.Atoi(p)
	if err != nil || port < 1 || port > 65535 {
		return "", 0, fmt.Errorf("the port %q is not a number from 1 to 65535", p)
	}
	return host, port, nil
}

// ParseRoutes splits a comma-separated list of addresses.
func ParseRoutes(s string) []string {
	var routes []string
	for part := range strings.SplitSeq(s, ",") {
		part = strings.TrimPrefix(strings.TrimSpace(part), "nats://")
		if part != "" {
			routes = append(routes, part)
		}
	}
	return routes
}

// ParseBytes reads a number of bytes such as 4096, 256M or 1.5GiB. All units are powers of 1024.
func ParseBytes(s string) (int64, error) { return spelling.ParseSize(s) }
