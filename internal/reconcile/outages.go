package reconcile

import (
	"slices"
	"strings"

	"kontiki/fsm"
	"kontiki/inventory"
)

// A replica that passes its health check but does not work for its users is degraded, never unhealthy. It keeps
// receiving traffic, which is what shows its recovery, and it is not repaired or rolled back, because the cause is
// usually elsewhere.

// requestsFailing starts the reason of an instance whose requests keep failing.
const requestsFailing = "requests are failing: "

// outageOf returns why a running replica does not work, or "".
func outageOf(h *inventory.Holding) string {
	switch {
	case h.FailingRequests == "":
		return h.UnreachableService
	case h.UnreachableService == "":
		return requestsFailing + h.FailingRequests
	}
	return requestsFailing + h.FailingRequests + "; " + h.UnreachableService
}

// allRequestsFail returns the reason if the requests of every serving instance keep failing, and "" otherwise.
func allRequestsFail(all []fsm.Instance) string {
	serving := slices.DeleteFunc(slices.Clone(all), func(x fsm.Instance) bool { return !x.Status.Serving() })
	if len(serving) == 0 || slices.ContainsFunc(serving, func(x fsm.Instance) bool { return !strings.HasPrefix(x.Reason, requestsFailing) }) {
		return ""
	}
	return serving[0].Reason
}
