package check

import (
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/conduct"
	"github.com/unibus/unibus/reports/internal/ledger"
)

// This file implements the checker Application, which finds mistakes in how the user's program uses NATS. Package
// conduct analyzes the program's recorded traffic; this file selects one of its analyses by Aspect, and turns the
// findings into a verdict.

// Aspect is what [Application] looks at.
type Aspect string

// Aspects of an application's traffic.
const (
	AppDuplicates Aspect = "duplicates" // messages stored twice, or wrongly discarded as duplicates
	AppPublishes  Aspect = "publishes"  // publishes that got no ack and were not retried
	AppFollows    Aspect = "follows"    // each acked message has one effect, by the user's Rule
	AppAckWait    Aspect = "ack-wait"   // handlers that take longer than their consumer's ack wait
	AppReconnects Aspect = "reconnects" // clients that never reconnected, or use only one server
	AppReads      Aspect = "reads"      // subscriptions, consumers and watchers that stay silent after a fault
	AppKeepsUp    Aspect = "keeps-up"   // slow consumers
	AppWorks      Aspect = "works"      // consumers and publishers that stopped making progress
	AppEffects    Aspect = "effects"    // a verify command's output has the requests that were sent
	AppExits      Aspect = "exits"      // instances that exited with an error too often
	AppRecorded   Aspect = "recorded"   // the recording did not stop before the faults were over
)

// FigureRedeliveries names the figure that counts the redeliveries still due at the end of the history, because a fault
// dropped the application's response. Only AppDuplicates and AppFollows report it, and only if it is not 0.
const FigureRedeliveries = "redeliveries_due"

// appPromises say what NATS leaves to an application.
var appPromises = map[Aspect]string{
	AppDuplicates: "JetStream recognises a duplicate message only by its Nats-Msg-Id, within the duplicate window.",
	AppPublishes:  "JetStream promises to keep a message only once it has acknowledged the publish.",
	AppFollows:    "JetStream delivers at least once, and not again after an ack. The rule is the experiment's own.",
	AppAckWait:    "JetStream delivers a message again when AckWait passes without an ack or an in-progress.",
	AppReconnects: "A client survives the loss of a server only if it keeps trying to reconnect to all servers.",
	AppReads:      "Pulls, subscriptions and ephemeral consumers end with their server. Clients must renew them.",
	AppKeepsUp:    "NATS drops the messages, or the connection, of a subscriber that does not keep up.",
	AppWorks:      "JetStream redelivers a message until it is acknowledged, and does not resend a lost publish ack.",
	AppEffects:    "JetStream delivers at least once. The application must make each effect happen once.",
	AppExits:      "Calls and connections fail during a fault. A client must go on, or be started again.",
}

// Application checks one aspect of a user's application by its traffic. A mistake that the traffic proves is a Fail,
// and one that it only suggests is a warning. If there is nothing to check, the result is inconclusive with
// [CodeNoOps]. An instance is one running copy of the application.
type Application struct {
	Aspect   Aspect        `json:"aspect"`
	Rule     *history.Rule `json:"rule,omitempty"`     // for AppFollows
	Servers  int           `json:"servers,omitempty"`  // for AppReconnects: server URLs given to each instance
	Failures int           `json:"failures,omitempty"` // for AppExits: error exits allowed for each instance
	// PatienceSeconds is the time without a fault that the application gets to retry a publish, to finish its
	// work or to reconnect.
	PatienceSeconds float64 `json:"patience_seconds,omitempty"`
	// MustReceive makes AppReads count a reader as checked only if it got a message after the last fault. If the
	// claim passes, its witnesses name the readers that were not checked.
	MustReceive bool `json:"must_receive,omitempty"`

	// Of is a space-separated list of instances for AppWorks, and the verify command's name for AppEffects.
	Of string `json:"of,omitempty"`
	// For AppEffects, Driver names the load generator whose requests the command lists, or is "" for all. Expect says
	// how often the command must print each request: "once", "at-least-once", or "" if only its exit code counts.
	Driver string `json:"driver,omitempty"`
	Expect string `json:"expect,omitempty"`
}

// Name implements Checker.
func (Application) Name() string { return "application" }

func (c Application) judge(h *history.History) (judgement, error) {
	run := conduct.New(h, time.Duration(nanos(c.PatienceSeconds)))
	report, err := c.examine(h, run)
	if err != nil {
		return judgement{}, err
	}
	j := judgement{passReason: report.Summary, figures: []Figure{count("examined", report.Examined)},
		passWitnesses: witnessesOf(report.Untested)}
	if due := run.DueRedeliveries(); due > 0 && (c.Aspect == AppDuplicates || c.Aspect == AppFollows) {
		j.figures = append(j.figures, count(FigureRedeliveries, due))
	}
	if report.WhyInconclusive != "" {
		j.whyInconclusive = inconclusive(CodeTooFewArrived, "%s", report.WhyInconclusive)
	} else if report.Examined == 0 {
		j.whyInconclusive = inconclusive(CodeNoOps, "The application's traffic has nothing to check for this claim.")
	}
	for _, f := range report.Findings {
		v := &violation{code: f.Code, promise: appPromises[c.Aspect], fix: f.Fix, count: f.Count,
			reason: f.Sentence(), witnesses: witnessesOf(f.Evidence)}
		if f.Proven {
			j.violations = append(j.violations, v) // fails the claim
		} else {
			j.warnings = append(j.warnings, v)
		}
	}
	return j, nil
}

func (c Application) headline(r Result) (h Headline) {
	switch {
	case c.Aspect == AppEffects && c.Expect != "":
		h.AppRequests = r.sum("examined")
	case c.Aspect == AppPublishes:
		h.AppMessages = r.sum("examined")
	}
	return h
}

func witnessesOf(evidence []conduct.Evidence) (all []Witness) {
	for _, e := range evidence {
		all = append(all, Witness{Text: e.Text, At: e.At, Instance: e.Instance, Stream: e.Stream, Message: e.Message})
	}
	return all
}

// examine runs the aspect's analysis. Mind the names: run.Effects checks the user's rule for AppFollows, whereas
// AppEffects, which is about a verify command, uses run.Verified.
func (c Application) examine(h *history.History, run *conduct.Run) (conduct.Report, error) {
	switch c.Aspect {
	case AppDuplicates:
		return run.Duplicates(), nil
	case AppPublishes:
		return run.Publishes(), nil
	case AppAckWait:
		return run.AckWait(), nil
	case AppReconnects:
		return run.Connections(c.Servers), nil
	case AppReads:
		return run.Readers(c.MustReceive), nil
	case AppKeepsUp:
		return run.SlowConsumers(), nil
	case AppWorks:
		return run.Progress(strings.Fields(c.Of)), nil
	case AppEffects:
		return run.Verified(c.Of, c.Driver, conduct.Expect(c.Expect)), nil
	case AppExits:
		return run.Restarts(c.Failures), nil
	case AppRecorded:
		return run.Recorded(), nil
	case AppFollows:
		if c.Rule != nil {
			return run.Effects(*c.Rule, applicationReadBack(h)), nil
		}
	}
	return conduct.Report{}, inconclusive(CodeBadParams, "The aspect %q is unknown, or needs a rule.", c.Aspect)
}

// applicationReadBack returns a function that finds one of the application's streams by name, with the messages that
// it held at the end of the run. The function returns nil if there is no such stream, or if they could not be read.
func applicationReadBack(h *history.History) conduct.ReadBack {
	return func(name string) *ledger.Stream {
		for _, s := range ledger.New(h).Streams {
			if s.App && s.Name == name && s.Exists() && loadReadBacks(h, s) == nil {
				return s
			}
		}
		return nil
	}
}
