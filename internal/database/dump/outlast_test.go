package dump

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyACanceledImportHasALimitedTimeToFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Hour)
		defer cancel()
		finish, release := outlast(ctx)
		defer release()
		start := time.Now()
		if <-finish.Done(); time.Since(start) != 5*time.Hour+finishTimeout {
			t.Errorf("it ended after %s", time.Since(start))
		}
	})
}
