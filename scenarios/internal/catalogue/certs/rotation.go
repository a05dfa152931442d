// Package certs replaces the certificates and authorities of a running cluster, and measures what
// its listeners show and accept.
package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/pki"
)

const (
	// Within is the time from new files to the listener, in seconds. A daemon that is not told waits
	// until it has seen the same files twice.
	Within = 10
	// ReconnectWithin is the time in which every client connects again.
	ReconnectWithin = 10 * time.Second

	reportTimeout = 10 * time.Second
)

const (
	clientListener = "clients"
	routeListener  = "routes"
)

// Listeners of a node. Each has a certificate and trusts authorities of its own.
var Listeners = []string{clientListener, routeListener}

// The authorities of a listener: the one that the cluster was created with, and its successor.
const (
	OldAuthority = iota
	NewAuthority
)

// Round is new files for every node.
type Round struct {
	Name    string
	SIGHUP  bool  // nodes are told; otherwise they must notice
	Certs   bool  // new certificates; otherwise the last ones stay
	Signer  int   // the authority that signs them
	Trusted []int // the authorities that everyone trusts
}

// Rounds never let a node show a certificate that another one does not trust. Plain nats-server
// only reads its files when it is told to.
func Rounds(kind cluster.Kind) []Round {
	plain := !kind.Server().Promises(cluster.ReloadsCertificates)
	return []Round{
		{"certs-sighup", true, true, OldAuthority, []int{OldAuthority}},
		{"certs-noticed", plain, true, OldAuthority, []int{OldAuthority}},
		{"trust-both", true, false, OldAuthority, []int{OldAuthority, NewAuthority}},
		{"sign-with-new", plain, true, NewAuthority, []int{OldAuthority, NewAuthority}},
		{"trust-new", true, true, NewAuthority, []int{NewAuthority}},
	}
}

// Rotation is the state of the certificates.
type Rotation struct {
	authorities map[string][2]*pki.Authority // by listener
	trusted     []int
	files       map[cluster.NodeID]map[string][]byte // what each node was given
	serials     map[cluster.NodeID]map[string]string // what each listener should show
}

// Open reads what every listener shows, and creates the new authorities.
func (c *Rotation) Open(ctx context.Context, r *engine.Run) error {
	secured, ok := r.Cluster.(cluster.Secured)
	if !ok || len(secured.Trust().Client.Cert) == 0 {
		return errors.New("the cluster does not use TLS")
	}
	c.authorities, c.trusted = map[string][2]*pki.Authority{}, []int{OldAuthority}
	c.files, c.serials = map[cluster.NodeID]map[string][]byte{}, map[cluster.NodeID]map[string]string{}
	trust := secured.Trust()
	for listener, a := range map[string]cluster.Authority{clientListener: trust.Client, routeListener: trust.Route} {
		before, err := pki.ParseAuthority(a.Cert, a.Key)
		if err != nil {
			return err
		}
		after, err := pki.NewAuthority("unibus " + r.Scenario.Name + " " + listener + " second")
		if err != nil {
			return err
		}
		c.authorities[listener] = [2]*pki.Authority{before, after}
	}
	for _, n := range r.Cluster.Nodes() {
		c.files[n.ID()], c.serials[n.ID()] = map[string][]byte{}, map[string]string{}
		for _, l := range Listeners {
			serial, err := c.shown(ctx, n, l)
			if err != nil {
				return engine.ClusterFailed(err)
			}
			c.serials[n.ID()][l] = serial
		}
	}
	return nil
}

// shown returns the serial number of a listener's certificate.
func (c *Rotation) shown(ctx context.Context, n cluster.Node, listener string) (string, error) {
	cert, err := c.handshake(ctx, n, listener, c.trusted, c.trusted[len(c.trusted)-1])
	if err != nil {
		return "", err
	}
	return cert.SerialNumber.Text(16), nil
}

// handshake connects as a client that trusts these authorities, or as a node with a certificate of
// the signer.
func (c *Rotation) handshake(ctx context.Context, n cluster.Node, listener string, trusted []int,
	signer int) (*x509.Certificate, error) {
	roots, err := pki.Pool(c.bundle(listener, trusted))
	if err != nil {
		return nil, err
	}
	if listener == clientListener {
		return observe.ClientCertificate(ctx, n, roots)
	}
	pair, err := c.nodeCertificate(signer)
	if err != nil {
		return nil, err
	}
	return observe.RouteCertificate(ctx, n, pair, roots)
}

// nodeCertificate is what a node of the cluster would use for its routes.
func (c *Rotation) nodeCertificate(signer int) (tls.Certificate, error) {
	own, err := c.authorities[routeListener][signer].Issue(pki.Request{Name: "probe", Hosts: []string{"localhost"},
		Usage: pki.Both})
	if err != nil {
		return tls.Certificate{}, err
	}
	return own.TLS()
}

// LogInToRoutes tries to log in to every node as another node, with a valid certificate and a
// password made of the right one.
func (c *Rotation) LogInToRoutes(name string, password func(right string) string) func(context.Context,
	*engine.Run) error {
	return func(ctx context.Context, r *engine.Run) error {
		pair, err := c.nodeCertificate(OldAuthority)
		if err != nil {
			return err
		}
		roots, err := pki.Pool(c.bundle(routeListener, c.trusted))
		if err != nil {
			return err
		}
		right := r.Cluster.(cluster.Secured).Trust().RoutePassword // Open has checked the type
		for _, n := range r.Cluster.Nodes() {
			err := observe.LogInToRoutes(ctx, n, pair, roots, password(right))
			if err != nil && !errors.Is(err, observe.ErrPassword) {
				return engine.ClusterFailed(err)
			}
			r.Measure(name, "", map[string]any{"accepted": err == nil}, n.ID())
		}
		return nil
	}
}

func (c *Rotation) bundle(listener string, which []int) []byte {
	var all []*pki.Authority
	for _, i := range which {
		all = append(all, c.authorities[listener][i])
	}
	return pki.Bundle(all...)
}

// issue creates a certificate for a listener, and returns its serial number.
func (c *Rotation) issue(n cluster.Node, listener string, signer int,
	lifetime time.Duration) (pki.Pair, string, error) {
	node, err := rekeyed(n)
	if err != nil {
		return pki.Pair{}, "", err
	}
	usage := pki.Server
	if listener == routeListener {
		usage = pki.Both
	}
	pair, err := c.authorities[listener][signer].Issue(pki.Request{Name: string(n.ID()), Hosts: node.Hosts(), Usage: usage,
		Lifetime: lifetime})
	if err != nil {
		return pki.Pair{}, "", err
	}
	certs, err := pki.Parse(pair.Cert)
	if err != nil {
		return pki.Pair{}, "", err
	}
	return pair, certs[0].SerialNumber.Text(16), nil
}

func rekeyed(n cluster.Node) (cluster.Rekeyed, error) {
	k, ok := n.(cluster.Rekeyed)
	if !ok {
		return nil, fmt.Errorf("the certificates of %s cannot be replaced", n.ID())
	}
	return k, nil
}

// fileNames are the certificate, key and authorities of a listener.
func fileNames(listener string) (cert, key, ca string) {
	if listener == clientListener {
		return cluster.FileClientCert, cluster.FileClientKey, cluster.FileClientCA
	}
	return cluster.FileRouteCert, cluster.FileRouteKey, cluster.FileRouteCA
}

// Replace gives new files to one node after the other, then makes every client connect again.
func (c *Rotation) Replace(round Round) []engine.Step {
	return []engine.Step{
		engine.Mark(round.Name),
		engine.Do("install new files: "+round.Name, func(ctx context.Context, r *engine.Run) error {
			c.trusted = round.Trusted
			c.updateTrust(r, round)
			for _, n := range r.Cluster.Nodes() {
				if err := c.install(ctx, r, n, round); err != nil {
					return err
				}
			}
			return nil
		}),
		engine.Mark(round.Name + "-end"),
		engine.Do("reconnect every client: "+round.Name, func(ctx context.Context, r *engine.Run) error {
			return reconnectClients(ctx, r, round.Name)
		}),
	}
}

// updateTrust tells the harness's clients what to trust at their next connection.
func (c *Rotation) updateTrust(r *engine.Run, round Round) {
	secured := r.Cluster.(cluster.Secured) // open has checked it
	trust := secured.Trust()
	trust.ClientRoots = c.bundle(clientListener, round.Trusted)
	for listener, a := range map[string]*cluster.Authority{clientListener: &trust.Client, routeListener: &trust.Route} {
		signer := c.authorities[listener][round.Signer]
		if key, err := signer.KeyPEM(); err == nil {
			*a = cluster.Authority{Cert: signer.PEM(), Key: key}
		}
	}
	secured.SetTrust(trust)
}

// install gives a node its files of a round, and waits until both Listeners use them.
func (c *Rotation) install(ctx context.Context, r *engine.Run, n cluster.Node, round Round) error {
	id, before := n.ID(), maps.Clone(c.serials[n.ID()])
	for _, l := range Listeners {
		cert, key, ca := fileNames(l)
		c.files[id][ca] = c.bundle(l, round.Trusted)
		if !round.Certs {
			continue
		}
		pair, serial, err := c.issue(n, l, round.Signer, 0)
		if err != nil {
			return err
		}
		c.files[id][cert], c.files[id][key], c.serials[id][l] = pair.Cert, pair.Key, serial
	}
	if err := putFiles(ctx, n, c.files[id], round.SIGHUP); err != nil {
		return err
	}
	name := "kept-" + round.Name
	if round.Certs {
		name = "rotated-" + round.Name
	}
	return c.waitShown(ctx, r, n, name, before)
}

func putFiles(ctx context.Context, n cluster.Node, files map[string][]byte, sighup bool) error {
	node, err := rekeyed(n)
	if err != nil {
		return err
	}
	if err := node.PutSecrets(ctx, files); err != nil {
		return err
	}
	if sighup {
		return sendSIGHUP(ctx, n)
	}
	return nil
}

func sendSIGHUP(ctx context.Context, n cluster.Node) error {
	if err := n.Signal(ctx, syscall.SIGHUP); err != nil {
		return fmt.Errorf("send SIGHUP to %s: %w", n.ID(), err)
	}
	return nil
}

// waitShown measures how long both Listeners take to show the certificates that they should. New
// authorities are in use when they accept a certificate of the newest one.
func (c *Rotation) waitShown(ctx context.Context, r *engine.Run, n cluster.Node, name string,
	before map[string]string) error {
	began := time.Now()
	for _, l := range Listeners {
		wanted := c.serials[n.ID()][l]
		var shown string
		var last error
		err := r.Until(ctx, 2*Within*time.Second, "certificate", func(ctx context.Context) bool {
			shown, last = c.shown(ctx, n, l)
			return last == nil && shown == wanted
		})
		if ctx.Err() != nil {
			return err
		}
		if last != nil {
			shown = last.Error()
		}
		r.Measure(name, l, map[string]any{"before": before[l], "wanted": wanted, "shown": shown,
			"seconds": time.Since(began).Seconds()}, n.ID())
	}
	return nil
}

// CheckAfterRestart expects the newest certificates.
func (c *Rotation) CheckAfterRestart(ctx context.Context, r *engine.Run) error {
	for _, n := range r.Cluster.Nodes() {
		if err := c.waitShown(ctx, r, n, "kept-restarted", c.serials[n.ID()]); err != nil {
			return err
		}
	}
	return nil
}

// ReloadUnchanged is a negative control: no new certificate may be seen.
func (c *Rotation) ReloadUnchanged(ctx context.Context, r *engine.Run) error {
	n := randomNode(r)
	if err := sendSIGHUP(ctx, n); err != nil {
		return err
	}
	if !await.Sleep(ctx, time.Second) {
		return ctx.Err()
	}
	for _, l := range Listeners {
		_, other, err := c.issue(n, l, OldAuthority, 0) // it is not installed
		if err != nil {
			return err
		}
		shown, err := c.shown(ctx, n, l)
		if err != nil {
			return engine.ClusterFailed(err)
		}
		r.Measure("unchanged", l, map[string]any{"before": c.serials[n.ID()][l], "wanted": other, "shown": shown}, n.ID())
	}
	return c.measureReport(ctx, r, n, "valid", clientListener, false)
}

func randomNode(r *engine.Run) cluster.Node {
	nodes := r.Cluster.Nodes()
	return nodes[r.Plan.Rand.IntN(len(nodes))]
}

func reconnectClients(ctx context.Context, r *engine.Run, name string) error {
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, ReconnectWithin)
	defer cancel()
	asked, stranded, err := r.Env.Reconnect(limited)
	if err != nil {
		return err
	}
	r.Measure("reconnected-"+name, fmt.Sprint(stranded), map[string]any{"clients": asked, "stranded": len(stranded),
		"seconds": time.Since(began).Seconds()})
	return ctx.Err()
}

// Connect tries every listener with nothing but the old or the new authority: a client trusts no
// other, a node has its certificate.
func (c *Rotation) Connect(name string, authority int) func(ctx context.Context, r *engine.Run) error {
	return func(ctx context.Context, r *engine.Run) error {
		for _, n := range r.Cluster.Nodes() {
			for _, l := range Listeners {
				trusted := []int{authority}
				if l == routeListener && authority == OldAuthority {
					trusted = c.trusted // only its own certificate may be the reason for a refusal
				}
				_, err := c.handshake(ctx, n, l, trusted, authority)
				detail := l
				if err != nil {
					detail += ": " + err.Error()
				}
				r.Measure(name, detail, map[string]any{"accepted": err == nil}, n.ID())
			}
		}
		return ctx.Err()
	}
}

// InvalidFile makes the files of a listener unusable.
type InvalidFile struct {
	Name     string
	listener string
	change   func(c *Rotation, n cluster.Node, files map[string][]byte) error
}

// InvalidFiles are refused by the daemon, each for another reason.
var InvalidFiles = []InvalidFile{
	{"a key of another certificate", clientListener, func(c *Rotation, n cluster.Node, files map[string][]byte) error {
		pair, _, err := c.issue(n, clientListener, NewAuthority, 0)
		files[cluster.FileClientCert] = pair.Cert
		return err
	}},
	{"an expired certificate", routeListener, func(c *Rotation, n cluster.Node, files map[string][]byte) error {
		pair, _, err := c.issue(n, routeListener, NewAuthority, -time.Hour)
		files[cluster.FileRouteCert], files[cluster.FileRouteKey] = pair.Cert, pair.Key
		return err
	}},
	{"a certificate of the old authority", routeListener,
		func(c *Rotation, n cluster.Node, files map[string][]byte) error {
			pair, _, err := c.issue(n, routeListener, OldAuthority, 0)
			files[cluster.FileRouteCert], files[cluster.FileRouteKey] = pair.Cert, pair.Key
			return err
		}},
	{"half a certificate", clientListener, func(_ *Rotation, _ cluster.Node, files map[string][]byte) error {
		files[cluster.FileClientCert] = files[cluster.FileClientCert][:len(files[cluster.FileClientCert])/2]
		return nil
	}},
	{"the clients' authority for routes", routeListener, func(c *Rotation, _ cluster.Node, files map[string][]byte) error {
		files[cluster.FileRouteCA] = append(slices.Clone(files[cluster.FileRouteCA]),
			c.bundle(clientListener, []int{NewAuthority})...)
		return nil
	}},
}

// InstallInvalid gives a node files that it must refuse, measures what it reports and shows, and
// restores the valid ones.
func (c *Rotation) InstallInvalid(f InvalidFile) func(ctx context.Context, r *engine.Run) error {
	return func(ctx context.Context, r *engine.Run) error {
		n := randomNode(r)
		files := maps.Clone(c.files[n.ID()])
		if err := f.change(c, n, files); err != nil {
			return err
		}
		if err := putFiles(ctx, n, files, r.Plan.Rand.IntN(2) == 0); err != nil {
			return err
		}
		if err := c.measureReport(ctx, r, n, "invalid", f.listener, true); err != nil {
			return err
		}
		if err := putFiles(ctx, n, c.files[n.ID()], true); err != nil {
			return err
		}
		return r.Until(ctx, reportTimeout, "end of the report about "+f.Name, func(ctx context.Context) bool {
			reported, err := tlsError(ctx, n, f.listener)
			return err == nil && reported == ""
		})
	}
}

// measureReport measures whether a node reports that it cannot use its files. It waits for such a
// report if one is expected.
func (c *Rotation) measureReport(ctx context.Context, r *engine.Run, n cluster.Node, name, listener string,
	expected bool) error {
	if n.Endpoints().Status == "" {
		return nil // plain nats-server has no such report
	}
	var reported string
	var last error
	if err := r.Until(ctx, reportTimeout, "report", func(ctx context.Context) bool {
		reported, last = tlsError(ctx, n, listener)
		return last == nil && (reported != "" || !expected)
	}); err != nil && !errors.Is(err, engine.ErrClusterFailed) {
		return err
	}
	shown, err := c.shown(ctx, n, listener)
	if err != nil {
		shown = err.Error()
	}
	r.Measure(name, fmt.Sprintf("%s: %s", listener, reported), map[string]any{
		"reported": reported != "", "before": c.serials[n.ID()][listener], "shown": shown}, n.ID())
	return nil
}

// tlsError is why a node does not use the files of a listener; "" if it does.
func tlsError(ctx context.Context, n cluster.Node, listener string) (string, error) {
	var status struct {
		TLS map[string]struct {
			ReloadError string `json:"reload_error"`
		} `json:"tls"`
	}
	if err := observe.GetJSON(ctx, n.Endpoints().Status, &status); err != nil {
		return "", err
	}
	l, ok := status.TLS[listener]
	if !ok {
		return "", fmt.Errorf("the status of %s has no listener %q", n.ID(), listener)
	}
	return l.ReloadError, nil
}
