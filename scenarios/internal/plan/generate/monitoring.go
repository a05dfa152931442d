package generate

import "context"

// monitoringArea sends the requests that dashboards send. Their handlers lock many server objects, in different
// orders than other requests do. The replies are neither recorded nor checked: a bug shows up as a panic or a stall.
func monitoringArea() area {
	return area{
		features: []Feature{{Name: "monitoring", Weight: 2,
			Doc: "all servers describe themselves, if the run has a user in the system account"}},
		operations: []operation{{name: "monitor", feature: "monitoring", weight: 4, do: monitor}},
	}
}

func monitor(ctx context.Context, a *actor) {
	if a.systemActor == nil {
		return
	}
	name := a.env.Account()
	server := "SERVER.PING."
	account := "ACCOUNT." + name + "."
	ofAccount := `{"account":"` + name + `"}`
	order := oneOf(a, "cid", "subs", "pending", "msgs_to", "bytes_from", "idle", "uptime")
	r := pick(a.rand, []struct{ subject, options string }{
		{server + "JSZ", `{"accounts":true,"streams":true,"consumer":true,"config":true,"raft":true}`},
		{server + "CONNZ", `{"auth":true,"subscriptions_detail":true,"state":2,"sort":"` + order + `"}`},
		{server + "HEALTHZ", `{"details":true}`},
		{server + oneOf(a, "RAFTZ", "ACCOUNTZ"), ofAccount},
		{server + oneOf(a, "ROUTEZ", "LEAFZ", "GATEWAYZ", "SUBSZ"), `{"subscriptions":true,"accounts":true}`},
		{server + oneOf(a, "VARZ", "STATSZ", "IPQUEUESZ", "IDZ"), ""},
		{account + oneOf(a, "JSZ", "INFO", "CONNS", "CONNZ", "SUBSZ", "STATZ"), ""},
	})
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, _ = a.systemActor.conn().RequestWithContext(ctx, "$SYS.REQ."+r.subject, []byte(r.options))
}
