package httpapi

import (
	"cmp"
	"net/http"
	"sync"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/monitor"
)

// traffic queries the nodes concurrently, and sums their request counts.
func (s *server) traffic(c *call) error {
	period := cmp.Or(api.TrafficRange(c.query["range"]), api.TrafficHour)
	if period != api.TrafficHour && period != api.TrafficDay {
		return errs.New(errs.Invalid, "invalid range %q", errs.Clip(string(period))).WithField("range").WithHint("use %s or %s", api.TrafficHour, api.TrafficDay)
	}
	state, p, err := s.viewProject(c)
	if err != nil {
		return err
	}
	if s.Traffic == nil {
		return notConfigured("traffic metrics")
	}
	var (
		mu      sync.Mutex
		wg      sync.WaitGroup
		reports []monitor.NodeTraffic
		unknown = map[string]string{}
	)
	for n := range state.Nodes() {
		wg.Go(func() {
			found, err := s.Traffic(c.Request.Context(), n.ID, p.Name, period)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				unknown[n.ID] = missingReportReason(c.Request.Context(), err, "traffic")
				return
			}
			reports = append(reports, found)
		})
	}
	wg.Wait()
	out := monitor.SumTraffic(reports, period, p.CreatedAt, fsm.Now())
	out.Unknown = unknown
	return c.reply(http.StatusOK, out)
}
