// Package natsconf reads a user's configuration of nats-server for a cluster under test.
//
//	file, environment, flags ── parse ── check ── confine ── choose account and login
//
// nats-server's own code parses and checks. Nodes then get only the settings on an allow-list, so
// nothing ties them to the user's hosts. Notes name every setting that is changed or left out.
package natsconf

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// Source is what a server is started with, and how the test uses it. Every field is optional.
type Source struct {
	File string            // the configuration; it replaces one that Args name
	Env  map[string]string // variables, before those of this process
	Args []string          // nats-server's command line; here and in Env, ${NAME} is expanded
	Dir  string            // that a file in Args is relative to

	// Server is the one under test; "" for [Release]. For any other, Read refuses only what that server
	// must refuse too, and the caller asks the program itself.
	Server      string
	Leaf        bool   // the server is a leaf node, which needs no JetStream
	Account     string // of the harness's clients; "" chooses it
	Credentials string // the file of a user, for accounts in JWTs
}

// Read is [Source.Read] for a file alone.
func Read(path, account, credentials string) (c *cluster.ServerConfig, notes []string, err error) {
	return Source{File: path, Account: account, Credentials: credentials}.Read()
}

// Read returns the configuration of a node under test. The notes tell what differs from the source.
func (s Source) Read() (c *cluster.ServerConfig, notes []string, err error) {
	scratch, err := os.MkdirTemp("", "natsconf-")
	if err != nil {
		return nil, nil, fmt.Errorf("read the configuration: %w", err)
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	r := &reader{Source: s.withExpandedEnv(), copies: fileCopies{dir: scratch, originals: map[string]string{}},
		tokens: map[string]token{}, removed: removedSettings{}}
	if err := r.load(); err != nil {
		return nil, nil, err
	}
	if c, err = r.adapt(); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", r.name(), err)
	}
	r.readStreamRules(c)
	return c, append(r.removed.notes(), r.notes...), nil
}

// reader is the state of [Source.Read].
type reader struct {
	Source
	copies   fileCopies
	settings cluster.Settings // all of the source
	tokens   map[string]token // by the paths of the settings
	removed  removedSettings
	notes    []string
}

func (r *reader) name() string { return cmp.Or(r.File, "the arguments") }

func (r *reader) note(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

// load reads the source as nats-server does.
func (r *reader) load() error {
	flags, err := r.readFlags()
	if err != nil {
		return err
	}
	if err := r.parse(); err != nil {
		return err
	}
	r.settings = cluster.Merged(r.settings, flags)
	needed, _ := Confine(r.settings)
	delete(needed, "gateway")
	delete(needed, "leafnodes")
	if err := cmp.Or(CheckVariables(needed), r.readJWTs()); err != nil {
		return fmt.Errorf("%s: %w", r.name(), err)
	}
	return r.validate()
}

// adapt makes the configuration of a node under test.
func (r *reader) adapt() (*cluster.ServerConfig, error) {
	r.keepRemoteLogins()
	s := r.removed.confineBlock(r.settings, topLevelSchema, "")
	c := &cluster.ServerConfig{Settings: s, System: r.system(), Gateway: asBlock(s["gateway"]),
		Leafnodes: asBlock(s["leafnodes"])}
	for _, key := range []string{"gateway", "leafnodes"} {
		if s[key] != nil {
			r.note("%s is left out, but for the links of the test's own topology", key)
		}
		delete(s, key)
	}
	convertSingleUser(asBlock(c.Leafnodes["authorization"]), "account")
	if tls := asBlock(s["tls"]); tls["handshake_first"] != nil && tls["handshake_first"] != false {
		tls["handshake_first"] = "auto"
		r.note("tls.handshake_first is auto: the test clients wait for the server's INFO")
	}
	r.adaptJetStream(s)
	if r.hasOperator() {
		return c, r.useJWTs(c)
	}
	if s["resolver"] != nil {
		delete(s, "resolver")
		r.note("resolver is left out: the configuration has no operator")
	}
	return c, r.chooseAccountAndLogin(c)
}

func (r *reader) adaptJetStream(s cluster.Settings) {
	js := asBlock(s["jetstream"])
	if !enabled(s["jetstream"]) && r.Leaf {
		delete(s, "jetstream")
	} else if !enabled(s["jetstream"]) {
		r.note("jetstream is turned on: the configuration has it off, and the test needs it")
	}
	delete(js, "enabled")
	if tag := asString(js["unique_tag"]); tag != "" {
		r.note("server_tags get a %q of its own for each node, unless the nodes differ in it: "+
			"jetstream.unique_tag needs that", tag)
	}
}

// enabled reads the setting jetstream of a server or an account.
func enabled(jetstream any) bool {
	if b := asBlock(jetstream); b != nil {
		return b["enabled"] != false
	}
	return jetstream == true || strings.HasPrefix(strings.ToLower(asString(jetstream)), "enable")
}

// keepRemoteLogins separates the login of each leaf remote from its address: as "user" and "password",
// or as the content of "credentials". Without one, the link logs in as the test clients do.
func (r *reader) keepRemoteLogins() {
	for i, v := range asList(asBlock(r.settings["leafnodes"])["remotes"]) {
		remote := asBlock(v)
		for _, address := range asList(remote["urls"]) {
			if u, err := url.Parse(asString(address)); err == nil && u.User != nil {
				remote["user"] = u.User.Username()
				remote["password"], _ = u.User.Password()
			}
		}
		if file := asString(remote["credentials"]); file != "" {
			content, err := spelling.ReadFile(r.find(filepath.Dir(r.File), file), maxJWT)
			if remote["credentials"] = string(content); err != nil {
				delete(remote, "credentials")
				r.note("the credentials of leaf remote %d are left out: they cannot be read", i+1)
			}
		}
	}
}

// find returns the path of a file that the source names. One that only the servers' hosts have may
// have a copy of the same name in dir.
func (r *reader) find(dir, name string) string {
	path := name
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, name)
	}
	if beside := filepath.Join(dir, filepath.Base(name)); !exists(path) && exists(beside) {
		r.note("%s is not on this machine: the test reads %s", name, filepath.Base(name))
		return beside
	}
	return path
}
