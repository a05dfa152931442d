package membershipd

import (
	"cmp"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/failover"
	"github.com/unibus/unibus/sut/membershipd/internal/settings"
	"github.com/unibus/unibus/sut/membershipd/repair"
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

	defaultScrubRate     = 16 << 20
	minScrubRate         = 64 << 10
	defaultScrubInterval = 24 * time.Hour

	// defaultAuthMaxStaleness outlasts elections and restarts. It is short, because a node that is cut off goes on
	// serving a user who was disabled meanwhile.
	defaultAuthMaxStaleness = 5 * time.Minute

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
	// AuthMaxStaleness is how long users can log in and stay connected after this node last had their current records.
	// 0 means for ever.
	AuthMaxStaleness time.Duration
	SeedFile         string   // the first administrators, imported once when the cluster forms; "" means none
	OIDCIssuer       string   // URL of the OpenID Connect issuer whose tokens let users in; "" for none
	OIDCAudience     string   // whom its tokens must be for
	OIDCClaim        string   // the claim that names the user
	OIDCRoles        []string // GROUP:ROLE, the first that fits counts; empty for users that administrators add
	OIDCGroups       string   // the claim with the groups
	OIDCClients      []string // see sso.Issuer.AllowClients
	// NoTLS lets ports without a certificate listen beyond loopback. Ports with a certificate still use TLS.
	NoTLS bool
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
	// FailoverAfter is how long a node may be silent before it counts as lost; 0 for the default.
	FailoverAfter time.Duration

	// DisableWorkaround names workarounds to turn off; see [DescribeServer]. The node then has those bugs of
	// nats-server, some of which lose messages.
	DisableWorkaround []string
	// AllowUntestedServer runs a nats-server that is neither a tested release nor a later patch of one.
	AllowUntestedServer bool
	// TestCluster lets the node listen beyond loopback even if that is unsafe. It is for the test harness, whose
	// clusters run on private networks and hold no real data.
	TestCluster bool

	// Log receives the lines of the daemon and its embedded server. nil discards them.
	Log *slog.Logger

	file *settings.File // see ReadSettings; nil for none

	// checkSeam replaces seam.Check in tests, because the real server passes it.
	checkSeam func(allowUntested bool) (untested bool, err error)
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
		FailoverAfter: failover.DefaultLostTimeout,
		Version:       "devel",

		AuthMaxStaleness: defaultAuthMaxStaleness,
	}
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

func (c Config) failoverAfter() time.Duration {
	return cmp.Or(c.FailoverAfter, failover.DefaultLostTimeout)
}

func (c Config) accessDir() string { return filepath.Join(c.DataDir, "access") }

func (c Config) settings() *settings.File { return cmp.Or(c.file, &settings.File{}) }

func (c Config) logger() *slog.Logger {
	if c.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return c.Log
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
