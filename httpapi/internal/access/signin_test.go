package access

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailedSignInsDoNotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f failures
		told := 0
		for i := range 1000 {
			for _, name := range []string{"ann", strconv.Itoa(i)} {
				if f.first(name) {
					told++
				}
			}
		}
		if told != maxAuditedFailures {
			t.Errorf("of 2,000 at once %d are told", told)
		}
		time.Sleep(failureWindow)
		if !f.first("ann") || f.first("ann") {
			t.Error("later the first one of a name is not told, or the second one is")
		}
	})
}
