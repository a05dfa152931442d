package compose

import "github.com/compose-spec/compose-go/v2/types"

// Restart returns the restart policy that a run applies to a service: "always", "on-failure" or "never".
func (*Source) Restart(service types.ServiceConfig) string { return new(Project).spec(service).Restart }
