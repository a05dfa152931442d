package generate

import "context"

// monitoringArea does what dashboards do. Their requests take the locks of all objects in orders of their
// own. The answers are neither recorded nor judged: a bug shows as a panic or a stall.
func monitoringArea() area {
	return area{
		features: []Feature{{Name: "monitoring", Weight: 2,
			Doc: "all servers describe themselves, if the run has a user in the system account"}},
		operations: []operation{{"monitor", "monitoring", 4, monitor}},
	}
}

func monitor(ctx context.Context, a *actor) {
	if a.operator == nil {
		return
	}
	name := a.env.Account()
	server, account, ofAccount := "SERVER.PING.", "ACCOUNT."+name+".", `{"account":"`+name+`"}`
	order := among(a, "cid", "subs", "pending", "msgs_to", "bytes_from", "idle", "uptime")
	r := pick(a.rand, []struct{ subject, options string }{
		{server + "JSZ", `{"accounts":true,"streams":true,"consumer":true,"config":true,"raft":true}`},
		{server + "CONNZ", `{"auth":true,"subscriptions_detail":true,"state":2,"sort":"` + order + `"}`},
		{server + "HEALTHZ", `{"details":true}`},
		{server + among(a, "RAFTZ", "ACCOUNTZ"), ofAccount},
		{server + among(a, "ROUTEZ", "LEAFZ", "GATEWAYZ", "SUBSZ"), `{"subscriptions":true,"accounts":true}`},
		{server + among(a, "VARZ", "STATSZ", "IPQUEUESZ", "IDZ"), ""},
		{account + among(a, "JSZ", "INFO", "CONNS", "CONNZ", "SUBSZ", "STATZ"), ""},
	})
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	_, _ = a.operator.conn().RequestWithContext(ctx, "$SYS.REQ."+r.subject, []byte(r.options))
}
