// Package former knows the ids that claims had in the first release.
package former

import "strings"

// claims maps the id of a claim to its former one. Where the id also names a claim that was not
// renamed, the key begins with the start of the scenario's name and a slash.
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

// ClaimID is the former id of a scenario's claim, or "" if it was not renamed.
func ClaimID(scenario, id string) string {
	for key, was := range claims {
		if prefix, name, ok := strings.Cut(key, "/"); ok && name == id && strings.HasPrefix(scenario, prefix) {
			return was
		}
	}
	return claims[id]
}

// SameClaim reports whether two ids name one claim, in the same or in different releases.
func SameClaim(scenario, a, b string) bool {
	if a == b {
		return true
	}
	if a == "" || b == "" {
		return false
	}
	return ClaimID(scenario, a) == b || ClaimID(scenario, b) == a
}
