package faults

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file defines the operator action push-account, which updates an account's JWT on a running cluster, as 'nsc
// push' does. The framework in op.go calls prepare to check the initial state, perform to make the change, and probe
// to see whether the change has taken effect. An error from refusef means that the step is impossible, not that the
// cluster failed.

type pushAccountParams struct {
	JWT         string `json:"jwt" need:"true" file:"text" doc:"the file with the account's new JWT"`
	Credentials string `json:"credentials" file:"path" doc:"the credentials file of a system account user"`
}

func definePushAccount() Definition {
	return defineAction(Definition{
		Name: "push-account", On: OnAccount, Doc: "sends an account's new JWT to the resolver, as 'nsc push' does",
		Mechanism: "a request in the system account; every running node that has the account must show the new JWT",
	}, pushAccountParams{}, func(p pushAccountParams, c *console) (operation, error) {
		push := &pushAccount{console: c, credentials: p.Credentials}
		if err := push.read(p.JWT); err != nil {
			return nil, err
		}
		if a := c.Target.Account; a != "" && a != push.account && a != push.name {
			return nil, fmt.Errorf("the target is %s, but the JWT belongs to %s (%s)", a, push.name, push.account)
		}
		c.Target.Account = cmp.Or(push.name, push.account)
		c.requires.System = p.Credentials == "" // the plan must then provide a user of the system account
		c.requires.Only = cluster.NATSServer
		c.alwaysSend = true // even if the nodes already have this JWT
		return push, nil
	})
}

type pushAccount struct {
	*console                  // has the step's Target, and talks to the cluster
	credentials        string // path of a credentials file; "" to use the system account login
	jwt, account, name string // the encoded JWT, and the account's public key and name from it
}

// read extracts the account JWT from a file's content, which may include the BEGIN and END lines
// that nsc writes.
func (p *pushAccount) read(file string) error {
	for word := range strings.FieldsSeq(file) {
		parts := strings.Split(word, ".")
		if len(parts) != 3 { // a JWT is HEADER.CLAIMS.SIGNATURE
			continue
		}
		var claims struct{ Sub, Name string }
		if body, err := base64.RawURLEncoding.DecodeString(parts[1]); err != nil || json.Unmarshal(body, &claims) != nil {
			continue
		}
		if !strings.HasPrefix(claims.Sub, "A") { // the prefix of an account's public NKey
			return errors.New("jwt: the file has the JWT of a user or an operator, not of an account")
		}
		p.jwt = word
		p.account = claims.Sub
		p.name = claims.Name
		return nil
	}
	return errors.New("jwt must name a file with an account's JWT, as 'nsc describe account --raw' prints it")
}

func (p *pushAccount) login() Login {
	return Login{System: p.credentials == "", Credentials: p.credentials}
}

// hasMemoryResolver reports whether the servers use the MEMORY resolver, which accepts updates only
// for accounts that are in use.
func (p *pushAccount) hasMemoryResolver() bool {
	spec := p.cluster.Spec()
	resolver, _ := spec.Config.Settings["resolver"].(string)
	// The harness replaces the configured resolver with Config.Resolver, a full resolver.
	usesFullResolver := spec.Config.Resolver != nil
	return !usesFullResolver && strings.HasPrefix(strings.ToUpper(resolver), "MEM")
}

func (p *pushAccount) prepare(context.Context) error {
	if c := p.cluster.Spec().Config; c == nil || c.Settings["resolver"] == nil {
		return refusef("the configuration has no resolver: accounts in JWTs need operator mode")
	}
	return nil
}

func (p *pushAccount) perform(ctx context.Context) error {
	r := request{as: p.login(), subject: "$SYS.REQ.CLAIMS.UPDATE", body: []byte(p.jwt)}
	if p.hasMemoryResolver() {
		r.subject = "$SYS.REQ.ACCOUNT." + p.account + ".CLAIMS.UPDATE"
	}
	if err := p.sendWithRetry(ctx, r, p.probe); err != nil {
		return err
	}
	return p.awaitEffect(ctx, effectTimeout, p.probe)
}

// probe checks that every reachable node that has loaded the account reports the new JWT.
func (p *pushAccount) probe(ctx context.Context) (Observation, error) {
	nodes := p.domainNodes()                                         // the nodes of the JetStream domain
	jwts, _ := collect(nodes, func(n cluster.Node) (string, error) { // a node may be down, or lack the account
		var accountz struct {
			Detail struct{ JWT string } `json:"account_detail"`
		}
		err := observe.GetJSON(ctx, n.Endpoints().Monitor+"/accountz?acc="+url.QueryEscape(p.account), &accountz)
		return accountz.Detail.JWT, err
	})
	if len(jwts) == 0 {
		return p.probeResolver(ctx)
	}
	updated := 0
	for _, jwt := range jwts {
		if jwt == p.jwt {
			updated++
		}
	}
	return probeResult(updated == len(jwts), "%d of the %d nodes that use %s have the new JWT", updated, len(jwts),
		p.targetName())
}

// probeResolver asks the resolver for the JWT. It is used when no node has loaded the account yet.
func (p *pushAccount) probeResolver(ctx context.Context) (Observation, error) {
	if p.hasMemoryResolver() {
		return Observation{}, refusef("no node uses %s, and a MEMORY resolver stores no new JWT", p.targetName())
	}
	conn, err := p.conn(ctx, p.login())
	if err != nil {
		return Observation{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	jwt, err := conn.Request(ctx, "$SYS.REQ.ACCOUNT."+p.account+".CLAIMS.LOOKUP", nil)
	switch {
	case errors.Is(err, ErrRefused):
		return Observation{}, err
	case string(jwt) != p.jwt: // some releases do not answer about an unknown account
		return probeResult(false, "the resolver lacks the new JWT of %s", p.targetName())
	}
	return probeResult(true, "the resolver has the new JWT of %s", p.targetName())
}
