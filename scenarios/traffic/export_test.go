package traffic

// For the tests, which are outside the package because package enginetest imports it.
var (
	MakeLeaderWithin    = makeLeader
	TryMakeLeaderWithin = tryMakeLeader
	RecordLeader        = recordLeader
	LeaderMarks         = []string{leaderBefore, leaderAfter}
)
