package faults

func defineEditConsumer() Definition {
	return defineAction(Definition{
		Name: "edit-consumer", On: OnConsumer, Doc: "changes settings of a consumer, and keeps all others",
		Mechanism: byJetStreamAPI + "the consumer's leader must show the new settings",
	}, editParams{}, newEdit(consumerSchema))
}
