package compose

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// Restart returns the restart policy that a run applies to a service: "always", "on-failure" or "never".
func (*Source) Restart(service types.ServiceConfig) string {
	policy, _ := restartPolicy(service)
	return policy
}

// restartPolicy translates a service's 'restart' key, or its 'deploy.restart_policy', which takes precedence.
// maxRestarts is 0 if there is no limit.
func restartPolicy(s types.ServiceConfig) (policy string, maxRestarts int) {
	condition, attempts, _ := strings.Cut(s.Restart, ":") // as in on-failure:3
	maxRestarts, _ = strconv.Atoi(attempts)
	if s.Deploy != nil && s.Deploy.RestartPolicy != nil {
		condition = cmp.Or(s.Deploy.RestartPolicy.Condition, "any")
		if n := s.Deploy.RestartPolicy.MaxAttempts; n != nil {
			maxRestarts = int(*n)
		}
	}
	switch condition {
	case types.RestartPolicyAlways, types.RestartPolicyUnlessStopped, "any":
		return "always", maxRestarts
	case types.RestartPolicyOnFailure:
		return "on-failure", maxRestarts
	}
	return "never", maxRestarts
}
