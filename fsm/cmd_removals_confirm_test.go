package fsm

import (
	"testing"

	"kontiki/errs"
)

// A confirmation must match the number of held removals, and allows that many orders.
func TestRemovalsConfirm(t *testing.T) {
	m := three(t)
	m.refuse(errs.NotFound, RemovalsConfirm{Node: "n9", Count: 1})
	m.refuse(errs.Conflict, RemovalsConfirm{Node: "n1", Count: 0})
	m.ok(RemovalsHold{Node: "n1", Count: 2, Of: 9})
	m.refuse(errs.Conflict, RemovalsConfirm{Node: "n1", Count: 1})
	drop := func(name string) RepairOrder {
		return RepairOrder{Repair: RepairDropBlob, Node: "n1", Digest: digest(name), Confirmed: true}
	}
	m.refuse(errs.StaleReport, drop("a"))
	m.ok(RemovalsConfirm{Node: "n1", Count: 2})
	m.ok(drop("a"))
	m.refuse(errs.Exists, drop("a")) // this does not consume the confirmation
	m.ok(drop("b"))
	m.refuse(errs.StaleReport, drop("c"))
}
