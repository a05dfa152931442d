package streams

import "github.com/nats-io/nats-server/v2/server"

// NewestRoutes returns the newest route to each node. It omits a node that is only asking whether
// it may start: its server has another name.
func NewestRoutes(routes []*server.RouteInfo) map[string]*server.RouteInfo {
	newest := map[string]*server.RouteInfo{}
	for _, r := range routes {
		if n := newest[r.RemoteName]; ValidName(r.RemoteName) && (n == nil || r.Rid > n.Rid) {
			newest[r.RemoteName] = r
		}
	}
	return newest
}

// Routes returns the routes of a server, none while it starts or stops.
func Routes(srv *server.Server) []*server.RouteInfo {
	rz, err := srv.Routez(nil)
	if err != nil {
		return nil
	}
	return rz.Routes
}
