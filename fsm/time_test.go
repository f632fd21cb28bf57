package fsm_test

import (
	"encoding/json"
	"math"
	"testing"

	"kontiki/fsm"
)

func TestEveryTimeCanBeDecoded(t *testing.T) {
	for in, year := range map[fsm.Time]int{math.MinInt64: 0, 1: 1970, 253402300800000: 9999, math.MaxInt64: 9999} {
		var out fsm.Time
		text, err := json.Marshal(in)
		if err == nil {
			err = json.Unmarshal(text, &out)
		}
		if err != nil || out.Std().Year() != year {
			t.Errorf("%d is encoded as %s: %v", in, text, err)
		}
	}
}
