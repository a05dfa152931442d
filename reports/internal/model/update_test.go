package model

import (
	"fmt"
	"time"
)

func (s story) updates(options, answer string) {
	s.api(apiConsumerCreate+".S.C", `{"action":"update","config":`+consumerJSON(options)+`}`, answer)
}

// updateExamples show that a confirmed update takes effect, and survives a restart.
func updateExamples() []example {
	all := []example{
		told("an ignored update", configLost, "", func(s story, broken bool) {
			const limit = `"max_msgs":5,`
			s.api(apiUpdate+".S", configOfS(limit+`"description":"",`), `{"config":`+configOfS(ifElse(broken, "", limit))+`}`)
		}),
		consumed("an update to file storage", consumerLost, "", `,"mem_storage":true`, func(s story, broken bool) {
			s.reports(`,"mem_storage":true`, progress{pending: 3})
			s.updates("", ifElse(broken, `{}`, refused(errConsumerCreateFailed, "storage type can not be updated")))
			s.suffers("kill", "n1")
			s.audits()
			s.lacks(true)
		}),
		consumed("a request without an action", ackedRedelivered, "", "", func(s story, broken bool) {
			s.answers(s.pulls(1), "")
			if !broken {
				s.api(apiConsumerDelete+".S.C", "", `{}`)
			}
			s.api(apiConsumerCreate+".S.C", `{"config":`+consumerJSON(`,"description":"new"`)+`}`, `{}`)
			s.pulls(1)
		}),
	}
	for _, setting := range []string{`"allow_atomic":true`, `"compression":"s2"`, `"duplicate_window":5`,
		`"metadata":{"owner":"a"}`, `"republish":{"dest":"r"}`} {
		all = append(all, told("a restart after "+setting, configLost, "", func(s story, broken bool) {
			s.configure(apiUpdate, setting+",")
			s.suffers("kill", "n1")
			s.audits()
			s.describes(ifElse(broken, "", `"mirror_direct":true,`+setting+","), contents{})
		}))
	}
	for _, setting := range []string{fmt.Sprintf(`"ack_wait":%d`, time.Minute), `"max_batch":5`, `"sample_freq":"50%"`,
		fmt.Sprintf(`"inactive_threshold":%d`, time.Hour), `"metadata":{"owner":"a"}`, `"mem_storage":true`} {
		all = append(all, consumed("a restart after "+setting, consumerChanged, "", "", func(s story, broken bool) {
			s.updates(","+setting, `{}`)
			s.suffers("kill", "n1")
			s.audits()
			s.reports(`,"metadata":{"_nats.ver":"2"}`+ifElse(broken, "", ","+setting), progress{pending: 3})
		}))
	}
	return all
}
