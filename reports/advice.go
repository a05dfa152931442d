package reports

import (
	"cmp"
	"strings"
)

// advice says what to do about a failed claim. The checker knows best. Without its word, the
// advice follows from the kind of failure.
func advice(r ClaimResult) string {
	if r.Claim.aboutApp() {
		return cmp.Or(r.Result.Fix, appAdvice(r.Claim.ID))
	}
	return cmp.Or(r.Result.Fix, clusterAdvice[gravityOf(r)])
}

func appAdvice(claim string) string {
	switch kind, _, _ := strings.Cut(strings.TrimPrefix(claim, appPrefix), "-"); kind {
	case "connects":
		return "Connect to the servers in NATS_URL. If the application starts slowly, raise checks.app_start."
	case "exits":
		return "Repeat a request after a timeout or \"no responders\", and do not exit. If a restart is intended, " +
			"raise checks.app_failures."
	case "recovers", "serves", "healthy":
		return "Reconnect without a limit, to all servers in NATS_URL. Give each request a timeout, and repeat it."
	case "readable":
		return `Print each claim as one line of JSON: {"claim": "...", "ok": true}.`
	}
	return "Open this time in the report, which has the application's log and traffic. After a fault, expect " +
		"redeliveries, and publishes that are stored although they timed out."
}

var clusterAdvice = map[gravity]string{
	gravityCrash: "Read the end of the node's log in the report, and try the latest release of the server.",
	gravityLoss: "Check that the stream has three replicas and file storage; power failures also need " +
		"'sync_interval: always'. If it has all that, try the latest release of the server.",
	gravityWrong: "Compare the evidence with the nodes' logs in the report. If another claim has lost data, " +
		"begin with that one.",
	gravityOutage: "Check that a majority of the nodes, and of each stream's replicas, outlives the fault. The " +
		"nodes' logs in the report show what they waited for.",
	gravitySlow: "Compare the bound with the fault. An election of plain nats-server takes 4 to 9 s, and a " +
		"stream without a majority waits until its nodes return.",
	gravityFault: "The fault did not act as planned. Read its probes in the report, and run it again.",
}
