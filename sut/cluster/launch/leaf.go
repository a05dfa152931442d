package launch

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// leafnodes adds what a hub and a leaf need; a node may be both. It returns the files of the leaf's
// credentials.
func (n Node) leafnodes(s settings, c *cluster.ServerConfig) (files []File, err error) {
	if n.Addr.Leafnodes == "" && len(n.Addr.FirstSite) == 0 {
		return nil, nil
	}
	l := block(c.Leafnodes)
	delete(l, "remotes")
	delete(l, "tls")
	if n.Addr.Leafnodes != "" {
		n.acceptLeaves(s, l, c)
	}
	if len(n.Addr.FirstSite) > 0 {
		if l["remotes"], files, err = n.remotes(c); err != nil {
			return nil, err
		}
	}
	s["leafnodes"] = l
	n.shareJetStream(s, c)
	if n.Addr.Gateway != "" && systemOf(c) == systemAccount && c.Credentials == "" {
		nameSystemAccount(s)
	}
	return files, nil
}

// nameSystemAccount writes out the default. A server with gateways and leaves does not start without it.
func nameSystemAccount(s settings) {
	accounts := block(s["accounts"])
	accounts[systemAccount] = block(accounts[systemAccount])
	s["accounts"], s["system_account"] = accounts, systemAccount
}

// acceptLeaves makes the node listen, with a login for each account.
func (n Node) acceptLeaves(s, l settings, c *cluster.ServerConfig) {
	l["listen"] = n.Addr.Leafnodes
	if n.Addr.LeafnodesAdvertise != "" {
		l["advertise"] = n.Addr.LeafnodesAdvertise
	}
	if n.encryptsLeaves(c) {
		l["tls"] = n.tls(c.Leafnodes["tls"], cluster.FileClientCert, cluster.FileClientKey, cluster.FileClientCA)
	}
	if c.Credentials != "" {
		return
	}
	for i, account := range accountsOf(c) {
		user := settings{"user": leafUser(i), "password": n.Password}
		// Leaves log in as clients do, until their block has users of its own.
		if block(l["authorization"])["users"] == nil && hasUsers(c) {
			addUser(s, account, user)
			continue
		}
		if account != globalAccount {
			user["account"] = account
		}
		l["authorization"] = withUser(l["authorization"], user)
	}
}

// leafUser is the login of leaves to the i-th of the hub's accounts.
func leafUser(i int) string { return fmt.Sprintf("chaos-leaf-%d", i+1) }

func hasUsers(c *cluster.ServerConfig) bool { return !c.Open && c.Token == "" }

func (n Node) encryptsLeaves(hub *cluster.ServerConfig) bool {
	return n.TLS != nil && hub.Leafnodes["tls"] != nil
}

// remotes are the links of a leaf: those of its configuration, or else one for each account that
// the hub has too.
func (n Node) remotes(c *cluster.ServerConfig) (remotes []settings, files []File, err error) {
	site, _ := n.Spec.Layout().Site(n.site().LeafOf)
	hub := configOf(n.Spec, site.Nodes[0].ID)
	given, _ := c.Leafnodes["remotes"].([]any)
	for _, r := range given {
		remotes = append(remotes, block(r))
	}
	for i, account := range accountsOf(c) {
		if len(given) == 0 && (i == 0 || slices.Contains(accountsOf(hub), account)) {
			remotes = append(remotes, settings{"account": account, "no_randomize": true})
		}
	}
	for i, r := range remotes {
		credentials, err := n.dialHub(r, hub)
		if err != nil {
			return nil, nil, err
		}
		if credentials != nil {
			file := n.conf(fmt.Sprintf("leaf-%d.creds", i+1))
			r["credentials"], files = file, append(files, File{file, credentials})
		}
	}
	return remotes, files, nil
}

// dialHub completes a remote. Without a login of its own it joins the hub's account of the same name,
// or else the usual one. It returns the credentials for a hub with an operator.
func (n Node) dialHub(r settings, hub *cluster.ServerConfig) (credentials []byte, err error) {
	accounts := accountsOf(hub)
	i := max(0, slices.Index(accounts, text(r["account"])))
	login := url.UserPassword(leafUser(i), n.Password)
	switch {
	case hub.Credentials != "" && r["credentials"] != nil:
		login, credentials = nil, []byte(text(r["credentials"]))
	case hub.Credentials != "":
		login = nil
		if credentials, err = os.ReadFile(cmp.Or(hub.Logins[accounts[i]], hub.Credentials)); err != nil {
			return nil, fmt.Errorf("read the credentials for the leaf link: %w", err)
		}
	case r["nkey"] != nil:
		login = nil
	case r["user"] != nil && hub != ownConfig && (hasUsers(hub) || block(hub.Leafnodes["authorization"])["users"] != nil):
		login = url.UserPassword(text(r["user"]), text(r["password"]))
	}
	for _, key := range []string{"user", "password", "credentials"} {
		delete(r, key)
	}
	r["urls"] = urls("nats-leaf", login, n.Addr.FirstSite)
	if n.encryptsLeaves(hub) {
		r["tls"] = settings{"ca_file": n.conf(cluster.FileClientCA), "timeout": tlsSeconds}
	}
	return credentials, nil
}

// shareJetStream lets the clients of a leaf without JetStream use that of its hub. By default both
// ends of a leaf link block the JetStream API.
func (n Node) shareJetStream(s settings, c *cluster.ServerConfig) {
	t, site := n.Spec.Layout(), n.site()
	provider := site
	for !provider.HasJetStream() {
		provider, _ = t.Site(provider.LeafOf)
	}
	serves := site.Domain == "" && slices.ContainsFunc(leavesOf(t, site), func(leaf cluster.Site) bool {
		return !leaf.HasJetStream()
	})
	if s["default_js_domain"] != nil || site.HasJetStream() && !serves {
		return
	}
	domains := settings{}
	for _, account := range accountsOf(c) {
		domains[account] = provider.Domain
	}
	s["default_js_domain"] = domains
}

// withoutJetStream turns JetStream off, for the server and for its accounts.
func withoutJetStream(s settings) {
	delete(s, "jetstream")
	accounts := block(s["accounts"])
	for name := range accounts {
		account := block(accounts[name])
		delete(account, "jetstream")
		accounts[name] = account
		s["accounts"] = accounts
	}
}
