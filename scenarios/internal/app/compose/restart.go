package compose

import "github.com/compose-spec/compose-go/v2/types"

// Restart returns when a run starts a service again after its exit: always, on-failure or never.
func (*Source) Restart(service types.ServiceConfig) string { return new(Project).spec(service).Restart }
