// Package former maps claim IDs to the IDs that the same claims had in the first release, so that stored evidence
// and gate policies that use the old IDs still match.
package former

import "strings"

// claims maps a claim's current ID to its former ID. If another scenario uses the same ID for a claim that was not
// renamed, the key has the form "prefix/id" and applies only to scenarios whose names start with prefix.
var claims = map[string]string{
	"acl-enforced":            "as-the-rules-say",
	"acl-matrix":              "the-whole-matrix",
	"all-ready":               "all-serve",
	"all-steps-ran":           "carried-through",
	"change-in-effect":        "in-effect",
	"clients-reconnect":       "clients-come-back",
	"connections-kept":        "crowd",
	"enough-traffic":          "exercised",
	"errors-not-timeouts":     "unusable-is-said",
	"good-login":              "honest-login",
	"installation-seen":       "installed-is-seen",
	"invalid-files-refused":   "broken-refused",
	"kill-follower-served":    "kill-follower",
	"kill-leader-served":      "kill-leader",
	"latency":                 "healthy-unaffected",
	"lone-node/writes-return": "second-serves",
	"never-ready-two-empty":   "two-fresh-never-ready",
	"no-ack-without-quorum":   "no-ack-lost",
	"no-false-ready":          "health-truth",
	"not-ready-while-down":    "not-ready-while-unusable",
	"pause-follower-served":   "pause-follower",
	"pause-leader-served":     "pause-leader",
	"read-from-node":          "victim-led",
	"reading-disconnected":    "readers-cut-off",
	"recovers-with-node":      "back-with-its-node",
	"replicas-agree":          "copies-agree",
	"replicas-report-same":    "replicas-alike",
	"restarted-only":          "skipped-upgrade",
	"slow-disconnected":       "slow-cut-off",
	"stream-kept":             "stream-known",
	"two-ready":               "second-ready",
	"unchanged":               "skipped-rotation",
	"valid-files-reported":    "good-files-reported",
	"wrong-model-deny":        "a-model-without-deny",
	"wrong-model-disable":     "a-model-without-disable",
	"wrong-model-no-access":   "a-model-that-lets-nobody-in",
	"wrong-model-rooms":       "a-model-without-rooms",
}

// claimID returns the former ID of a scenario's claim, or "" if the claim was not renamed.
func claimID(scenario, id string) string {
	for key, formerID := range claims {
		if prefix, name, ok := strings.Cut(key, "/"); ok && name == id && strings.HasPrefix(scenario, prefix) {
			return formerID
		}
	}
	return claims[id]
}

// SameClaim reports whether the IDs a and b name the same claim, allowing for a rename between releases.
func SameClaim(scenario, a, b string) bool {
	if a == b {
		return true
	}
	if a == "" || b == "" {
		return false
	}
	return claimID(scenario, a) == b || claimID(scenario, b) == a
}
