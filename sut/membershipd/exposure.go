package membershipd

import (
	"fmt"
	"net"
	"strconv"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file decides whether a node may listen on addresses that other hosts can reach. A node that listens only on
// loopback cannot be part of a cluster of several hosts, so it is a trial or a test, and may run with any build and
// without certificates.

// A listenAddress is an address on which the node accepts connections.
type listenAddress struct {
	setting string // the flag or the setting that has the address
	address string // host:port; "" if the node does not open this port
	// missingCert is the flag that would encrypt this port, if that flag is not set. It is always "" for the HTTP ports,
	// which carry no messages or passwords, and for the websocket port, which needs a certificate or an explicit no_tls
	// on every address; see checkSettings.
	missingCert string
}

// exposedAddresses returns the node's listen addresses that other hosts may be able to reach.
func (c Config) exposedAddresses() (exposed []listenAddress) {
	var websocket string
	if w := &c.settings().Options.Websocket; w.Port != 0 {
		websocket = net.JoinHostPort(anyHost(w.Host), strconv.Itoa(w.Port))
	}
	var clientCert, routeCert string
	if c.TLSCert == "" {
		clientCert = "--tls-cert"
	}
	if c.ClusterTLSCert == "" {
		routeCert = "--cluster-tls-cert"
	}
	for _, l := range []listenAddress{
		{setting: "--client-listen", address: c.ClientListen, missingCert: clientCert},
		{setting: "--cluster-listen", address: c.ClusterListen, missingCert: routeCert},
		{setting: "--leafnode-listen", address: c.LeafnodeListen, missingCert: clientCert},
		{setting: "websocket.listen", address: websocket},
		{setting: "--http-listen", address: c.HTTPListen},
		{setting: "--monitor-listen", address: c.MonitorListen},
	} {
		if host, _, err := splitAddress(l.address); err == nil && !isLoopback(host) {
			exposed = append(exposed, l)
		}
	}
	return exposed
}

// checkExposure refuses to listen beyond loopback if that is unsafe.
func (c Config) checkExposure() error {
	if c.TestCluster {
		return nil
	}
	exposed := c.exposedAddresses()
	if err := checkServerFixes(exposed, len(workaround.UnguardedBugs())); err != nil {
		return err
	}
	return c.checkEncrypted(exposed)
}

// checkEncrypted refuses an exposed address without a certificate, unless the operator has accepted that.
func (c Config) checkEncrypted(exposed []listenAddress) error {
	for _, l := range exposed {
		if l.missingCert != "" && !c.NoTLS {
			return fmt.Errorf("%s %s: without %s, messages and logins would cross the network in plain text; give a "+
				"certificate, listen on 127.0.0.1, or give --no-tls (UNIBUS_NO_TLS=true) if nobody else can read that "+
				"network", l.setting, l.address, l.missingCert)
		}
	}
	return nil
}

// checkServerFixes refuses any exposed address if the embedded server has known bugs that no workaround prevents. No
// flag overrides this, because a safe binary is only one build away.
func checkServerFixes(exposed []listenAddress, missingFixes int) error {
	if missingFixes == 0 || len(exposed) == 0 {
		return nil
	}
	return fmt.Errorf("%s %s: this binary may listen only on loopback, because its nats-server %s lacks fixes for "+
		`data loss and security (see "membershipd workarounds"); install a release package, or run "make build" in a `+
		"clone, which embeds %s or later", exposed[0].setting, exposed[0].address, server.VERSION,
		workaround.AllFixesVersion)
}
