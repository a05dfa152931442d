package workload

// PutStock is the upload of the everyday application.
var PutStock = (*Files).putStock
