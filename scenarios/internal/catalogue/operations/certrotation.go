package operations

import (
	"fmt"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/certs"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// Longest times without an acknowledged publish.
const (
	rotateGap  = 10 * time.Second // while certificates change
	restartGap = 30 * time.Second // while every node restarts
)

// CertRotation replaces all certificates, then both authorities. At the end every node restarts, so
// that no connection is left that was made with an old certificate.
func CertRotation() engine.Scenario {
	return engine.Scenario{
		Name: "cert-rotation", Family: "cert-rotation", Seconds: 45,
		Doc: "every certificate is replaced under load, with a reload by SIGHUP and by file change, and then both CAs are " +
			"replaced: no client is disconnected, and invalid certificates are refused",
		Needs:   []cluster.Capability{cluster.CapLifecycle},
		Cluster: engine.Cluster{TLS: true},
		Steps: func(p *engine.Plan) []engine.Step {
			c := &certs.Rotation{}
			steps := []engine.Step{
				engine.Do("read the certificates of every node", c.Open),
				engine.Do("log in to the routes with a wrong password",
					c.LogInToRoutes("wrong-password", func(right string) string { return right + "x" })),
				engine.Do("log in to the routes with the right password",
					c.LogInToRoutes("right-password", func(right string) string { return right })),
				engine.Mark("rotate"),
				engine.Do("send SIGHUP to a node whose files did not change", c.ReloadUnchanged),
			}
			for _, round := range certs.Rounds(p.Kind) {
				steps = append(append(steps, c.Replace(round)...), engine.MoreOps(traffic.OpsBetween))
				if round.Name == "trust-both" {
					steps = append(steps, engine.Do("connect with certificates of the old authorities",
						c.Connect("old-early", certs.OldAuthority)))
				}
			}
			steps = append(steps, engine.Do("connect with certificates of the old authorities",
				c.Connect("old-late", certs.OldAuthority)),
				engine.Do("connect with certificates of the new authorities", c.Connect("new-late", certs.NewAuthority)))
			if p.Server().Promises(cluster.ReloadsCertificates) {
				for _, f := range certs.InvalidFiles {
					steps = append(steps, engine.Do("install "+f.Name, c.InstallInvalid(f)))
				}
			}
			steps = append(steps, waitfor.Evidence("rotated"), engine.Mark("rotated"))
			for _, id := range p.Nodes() {
				steps = append(steps, catalogue.Restart(id)...)
			}
			return catalogue.UnderLoad(traffic.Writers(p),
				append(steps, engine.Do("read the certificates of every node", c.CheckAfterRestart),
					waitfor.Evidence("restarted"), engine.Mark("restarted"))...)
		},
		Claims: rotationClaims,
	}
}

func rotationClaims(r *engine.Run) []reports.Claim {
	rounds := certs.Rounds(r.Plan.Kind)
	withCerts := 0
	for _, round := range rounds {
		if round.Certs {
			withCerts++
		}
	}
	each := len(certs.Listeners) * len(r.Plan.Nodes())
	asWanted, asBefore := [][2]string{{"shown", "wanted"}}, [][2]string{{"shown", "before"}}
	accepted := func(name string, n float64) check.Measured {
		return check.Measured{Names: []string{name}, Min: each, Nodes: 3, Bounds: []check.Bound{check.Exactly("accepted", n)}}
	}
	routes := func(name string, n float64) check.Measured {
		return check.Measured{Names: []string{name}, Min: 3, Nodes: 3, Bounds: []check.Bound{check.Exactly("accepted", n)}}
	}
	rotated, restarted := engine.Window("rotate", "rotated"), engine.Window("rotated", "restarted")
	cs := []reports.Claim{
		engine.Claim("rotated", fmt.Sprintf("Every listener presents its new certificate within %d s, in each round.",
			certs.Within),
			check.Measured{Names: []string{"rotated-"}, Min: withCerts * each, Nodes: 3, Same: asWanted, Differ: asBefore,
				Bounds: []check.Bound{check.AtMost("seconds", certs.Within)}}),
		engine.NegativeControl("unchanged",
			"A node presents a new certificate after SIGHUP. (Must fail: its files did not change.)",
			check.CodeStillSame, check.Measured{Names: []string{"unchanged"}, Same: asWanted, Differ: asBefore}),
		engine.Claim("kept", "Every listener keeps its certificate when CAs are added, and after a restart.",
			check.Measured{Names: []string{"kept-"}, Min: 2 * each, Nodes: 3, Same: asWanted}),
		engine.Claim("old-authority-refused",
			"After the rotation, no listener accepts or presents a certificate from the old CAs.",
			accepted("old-late", 0)),
		engine.Claim("new-authority-accepted",
			"After the rotation, every listener accepts and presents certificates from the new CAs.",
			accepted("new-late", 1)),
		engine.Claim("route-password",
			"Every node rejects a route connection with a valid certificate and the wrong password.",
			routes("wrong-password", 0)),
		engine.Claim("route-password-accepted",
			"Every node accepts a route connection with a valid certificate and the correct password.",
			routes("right-password", 1)),
		engine.NegativeControl("old-authority-early", "No listener accepts or presents a certificate from the old CAs. "+
			"(Must fail: the old and the new CAs are both trusted at that point.)",
			check.CodeOutOfBounds, accepted("old-early", 0)),
		engine.Claim("clients-reconnect", fmt.Sprintf("After each round, every client reconnects within %v.",
			certs.ReconnectWithin),
			check.Measured{Names: []string{"reconnected-"}, Min: len(rounds),
				Needs:  []check.Bound{check.AtLeast("clients", traffic.Publishers)},
				Bounds: []check.Bound{check.Exactly("stranded", 0)}}),
		catalogue.WritesContinue("write-gap", catalogue.Writes{Window: rotated, MaxGap: rotateGap, MinAcked: 100}),
		catalogue.WritesContinue("write-gap-restarts",
			catalogue.Writes{Window: restarted, MaxGap: restartGap, MinAcked: 50}),
		catalogue.WritersRecover(engine.Window("rotate", "restarted")),
		traffic.NoFalseReady(),
	}
	for _, round := range rounds {
		cs = append(cs, engine.Claim("connections-kept-"+round.Name,
			"No client loses its connection while the nodes load new certificate files.",
			check.Connections{Window: engine.Window(round.Name, round.Name+"-end"), MinClients: traffic.Publishers}))
	}
	if r.Plan.Server().Promises(cluster.ReloadsCertificates) {
		reported := []check.Bound{check.Exactly("reported", 1)}
		cs = append(cs,
			engine.Claim("invalid-files-refused", "A node rejects and reports invalid certificate files, and keeps its "+
				"current certificate. The cases are a wrong key, an expired or truncated certificate, a certificate from the old "+
				"CA, and the client CA used for routes.",
				check.Measured{Names: []string{"invalid"}, Min: len(certs.InvalidFiles), Same: asBefore, Bounds: reported}),
			engine.NegativeControl("valid-files-reported",
				"A node reports that it cannot use its certificate files. (Must fail: they are valid.)",
				check.CodeOutOfBounds, check.Measured{Names: []string{"valid"}, Bounds: reported}))
	}
	return append(cs, traffic.WriterClaims(r, 300, 200,
		check.Preconditions{MinOps: 800, Marks: []string{"rotate", "rotated", "restarted"}})...)
}
