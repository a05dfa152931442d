package launch

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// This file generates the leafnodes block of a nats-server configuration. A leaf node connects to a hub cluster with
// one remote per account. A site is one cluster of the topology. The addresses always come from the test's topology,
// and a remote that has no login of its own gets one that the harness also adds to the hub.

// addLeafnodes adds the leafnodes block to the generated configuration if the node is a hub, a leaf node or both. given
// is the user's configuration for the node, or harnessConfig if there is none. It returns the credentials files that
// the node's remotes refer to.
func (n Node) addLeafnodes(generated settings, given *cluster.ServerConfig) (files []File, err error) {
	listenAddr, hubAddrs := n.Addr.Leafnodes, n.Addr.FirstSite
	if listenAddr == "" && len(hubAddrs) == 0 {
		return nil, nil
	}
	leafnodes := cloneBlock(given.Leafnodes)
	// The user's remotes and TLS settings name real hosts and files. They are generated again below.
	delete(leafnodes, "remotes")
	delete(leafnodes, "tls")
	if listenAddr != "" {
		n.listenForLeafnodes(generated, leafnodes, given)
	}
	if len(hubAddrs) > 0 {
		if leafnodes["remotes"], files, err = n.leafRemotes(given); err != nil {
			return nil, err
		}
	}
	generated["leafnodes"] = leafnodes
	n.setDefaultJSDomain(generated, given)
	hasGateway := n.Addr.Gateway != ""
	if hasGateway && systemAccountOf(given) == systemAccount && !inOperatorMode(given) {
		declareSystemAccount(generated)
	}
	return files, nil
}

// declareSystemAccount makes the default system account explicit. A server that has both gateways and leaf nodes
// does not start without an explicit system account.
func declareSystemAccount(s settings) {
	accounts := cloneBlock(s["accounts"])
	accounts[systemAccount] = cloneBlock(accounts[systemAccount])
	s["accounts"] = accounts
	s["system_account"] = systemAccount
}

// listenForLeafnodes makes the node listen for leaf connections, and adds a leaf user for each account unless users are
// defined by JWTs. leafnodes is the leafnodes block of the generated configuration.
func (n Node) listenForLeafnodes(generated, leafnodes settings, given *cluster.ServerConfig) {
	leafnodes["listen"] = n.Addr.Leafnodes
	if n.Addr.LeafnodesAdvertise != "" {
		leafnodes["advertise"] = n.Addr.LeafnodesAdvertise
	}
	if n.encryptsLeaves(given) {
		leafnodes["tls"] = n.tls(given.Leafnodes["tls"],
			cluster.FileClientCert, cluster.FileClientKey, cluster.FileClientCA)
	}
	if inOperatorMode(given) {
		return
	}
	for i, account := range clientAccounts(given) {
		user := settings{"user": leafUser(i), "password": n.Password}
		// Leaf nodes authenticate against the client users, unless the leafnodes block has its own users.
		if !hasLeafUsers(leafnodes) && hasUsers(given) {
			addUser(generated, account, user)
			continue
		}
		if account != globalAccount {
			user["account"] = account
		}
		leafnodes["authorization"] = withUser(leafnodes["authorization"], user)
	}
}

// leafUser returns the user name with which leaf nodes log in to the hub's account at index i of clientAccounts.
func leafUser(i int) string { return fmt.Sprintf("chaos-leaf-%d", i+1) }

// hasUsers reports whether clients log in as users, rather than anonymously or with a token.
func hasUsers(c *cluster.ServerConfig) bool { return !c.Open && c.Token == "" }

// hasLeafUsers reports whether a leafnodes block lists users of its own.
func hasLeafUsers(leafnodes settings) bool {
	return cloneBlock(leafnodes["authorization"])["users"] != nil
}

func (n Node) encryptsLeaves(hub *cluster.ServerConfig) bool {
	return n.TLS != nil && hub.Leafnodes["tls"] != nil
}

// leafRemotes returns a leaf node's remotes and their credentials files. If the configuration lists no remotes,
// there is one for the node's default account and one for each other account that the hub also has.
func (n Node) leafRemotes(given *cluster.ServerConfig) (remotes []settings, files []File, err error) {
	site, _ := n.Spec.Layout().Site(n.site().LeafOf)
	hub := configOf(n.Spec, site.Nodes[0].ID)
	configured, _ := given.Leafnodes["remotes"].([]any)
	for _, r := range configured {
		remotes = append(remotes, cloneBlock(r))
	}
	for i, account := range clientAccounts(given) {
		isDefault := i == 0 // clientAccounts lists the default account first
		if len(configured) == 0 && (isDefault || slices.Contains(clientAccounts(hub), account)) {
			remotes = append(remotes, settings{"account": account, "no_randomize": true})
		}
	}
	for i, r := range remotes {
		credentials, err := n.completeRemote(r, hub)
		if err != nil {
			return nil, nil, err
		}
		if credentials != nil {
			file := n.conf(fmt.Sprintf("leaf-%d.creds", i+1))
			r["credentials"] = file
			files = append(files, File{Path: file, Content: credentials})
		}
	}
	return remotes, files, nil
}

// completeRemote sets a remote's URLs, login and TLS settings. A remote that has no usable login joins the hub's
// account of the same name or, failing that, the hub's default account. If the hub is in operator mode,
// completeRemote returns the contents of the credentials file that the remote needs.
func (n Node) completeRemote(remote settings, hub *cluster.ServerConfig) (credentials []byte, err error) {
	accounts := clientAccounts(hub)
	i := max(0, slices.Index(accounts, asString(remote["account"]))) // 0, the default account, if the hub lacks it
	login := url.UserPassword(leafUser(i), n.Password)
	hubHasUsers := hasUsers(hub) || hasLeafUsers(hub.Leafnodes)
	switch {
	case inOperatorMode(hub) && remote["credentials"] != nil: // the value is the file's contents
		login = nil
		credentials = []byte(asString(remote["credentials"]))
	case inOperatorMode(hub): // use the test clients' credentials for the account
		login = nil
		if credentials, err = os.ReadFile(cmp.Or(hub.Logins[accounts[i]], hub.Credentials)); err != nil {
			return nil, fmt.Errorf("read the credentials for the leaf link: %w", err)
		}
	case remote["nkey"] != nil:
		login = nil
	// Keep the remote's own login only if the hub can know it, which a hub without the user's configuration cannot.
	case remote["user"] != nil && hub != harnessConfig && hubHasUsers:
		login = url.UserPassword(asString(remote["user"]), asString(remote["password"]))
	}
	for _, key := range []string{"user", "password", "credentials"} {
		delete(remote, key)
	}
	hubAddrs := n.Addr.FirstSite
	remote["urls"] = urls("nats-leaf", login, hubAddrs)
	if n.encryptsLeaves(hub) {
		remote["tls"] = settings{"ca_file": n.conf(cluster.FileClientCA), "timeout": tlsSeconds}
	}
	return credentials, nil
}

// setDefaultJSDomain sets default_js_domain so that clients of a leaf node without JetStream can use the hub's
// JetStream. By default, both ends of a leaf connection block the JetStream API.
func (n Node) setDefaultJSDomain(generated settings, given *cluster.ServerConfig) {
	if generated["default_js_domain"] != nil { // the user's own setting
		return
	}
	t, site := n.Spec.Layout(), n.site()
	// A site with JetStream needs the setting only if it has no domain and serves leaf nodes without JetStream.
	lacksJetStream := func(leaf cluster.Site) bool { return !leaf.HasJetStream() }
	sharesUnnamedDomain := site.Domain == "" && slices.ContainsFunc(leavesOf(t, site), lacksJetStream)
	if site.HasJetStream() && !sharesUnnamedDomain {
		return
	}
	provider := site // the nearest site with JetStream, following the leaf connections towards the hub
	for !provider.HasJetStream() {
		provider, _ = t.Site(provider.LeafOf)
	}
	domains := settings{}
	for _, account := range clientAccounts(given) {
		domains[account] = provider.Domain
	}
	generated["default_js_domain"] = domains
}

// disableJetStream turns JetStream off for the server and for all its accounts.
func disableJetStream(s settings) {
	delete(s, "jetstream")
	accounts := cloneBlock(s["accounts"])
	for name := range accounts {
		account := cloneBlock(accounts[name])
		delete(account, "jetstream")
		accounts[name] = account
		s["accounts"] = accounts // accounts is a copy; inside the loop, so that no empty block is added
	}
}
