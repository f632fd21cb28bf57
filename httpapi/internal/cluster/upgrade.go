package cluster

import (
	"net/http"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// joinerLevel returns the highest feature level that a joining node supports. It returns 1 if the header is absent;
// nodes of version 0.1.0 do not send it.
func joinerLevel(h http.Header) fsm.Level {
	n, err := strconv.Atoi(h.Get(api.HeaderLevel))
	if err != nil {
		return fsm.Level1
	}
	return max(fsm.Level(n), fsm.Level1)
}

func (s *Handlers) GetUpgrade(c *rest.Call) error {
	status, err := s.clusterStatus(c)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, status.Upgrade)
}

// upgradeAttempts is how many times the nodes are queried before a node counts as unreachable for an upgrade. A
// stalled node gets about four seconds.
const upgradeAttempts = 8

// FinishUpgrade raises the cluster's level now. If there is nothing to raise it responds with the current status,
// because the leader or an earlier attempt of this request may already have done it.
func (s *Handlers) FinishUpgrade(c *rest.Call) error {
	up, err := s.upgrading(c)
	if err != nil {
		return err
	}
	switch {
	case up.Next > up.Level:
		if _, err := c.Propose(fsm.ClusterLevel{Level: up.Next}, nil); err != nil && errs.CodeOf(err) != errs.Conflict {
			return err
		}
		if up, err = s.upgrading(c); err != nil {
			return err
		}
	case up.Pending():
		return heldBack(up)
	}
	return c.Reply(http.StatusOK, up)
}

func (s *Handlers) upgrading(c *rest.Call) (up api.Upgrade, err error) {
	for range upgradeAttempts {
		status, err := s.clusterStatus(c)
		if up = status.Upgrade; err != nil || len(up.Lacking(api.LacksContact)) == 0 {
			return up, err
		}
	}
	return up, nil
}

// heldBack returns an error that names the nodes that block the upgrade.
func heldBack(up api.Upgrade) error {
	why, next := []string(nil), []string(nil)
	if old := up.Lacking(api.LacksUpdate); len(old) > 0 {
		names := strings.Join(old, ", ")
		why, next = append(why, "waiting for the upgrade of "+names), append(next, "upgrade kontiki on "+names)
	}
	if silent := up.Lacking(api.LacksContact); len(silent) > 0 {
		names := strings.Join(silent, ", ")
		why, next = append(why, "waiting for a response from "+names), append(next, "start "+names+"; if a node will not come back, remove it: kontiki peers remove "+silent[0])
	}
	return errs.New(errs.UpgradePending, "the upgrade cannot finish yet, so the cluster stays at feature level %d: %s", up.Level, strings.Join(why, "; ")).
		WithHint("%s", strings.Join(next, "; "))
}
