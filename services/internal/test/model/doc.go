// Package model checks the whole product against a small model. It has only tests.
//
// A history is a seeded list of steps. Each step is one operation of a user or an operator, or a
// fault. It changes the cluster and the model, and the two are compared as the history runs. The
// same histories drive three brokers in memory (package nodetest) and three processes on MinIO.
//
// A burst is a step with concurrent clients. They only record what they see. Afterwards the state of the
// cluster, and that of a snapshot, must agree with those observations, and becomes the model.
//
// The receiver of pushes keeps the calls of all clusters of a history, so the checks can compare them across restores.
//
// A check calls fail for a wrong answer, and notYet for what may pass with time. Only the latter is repeated.
//
// A step draws its arguments from its own seed, and does nothing if it finds nothing to work on.
// Any part of a history is therefore a history too, which lets a failing one be shortened.
//
// To add a feature, add its state to model_test.go, compare that state in check_test.go, and list
// its operations in history_test.go and burst_client_test.go. A fault may interrupt any call, so an
// operation must use requests that are safe to repeat.
package model
