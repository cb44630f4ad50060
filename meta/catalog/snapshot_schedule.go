package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// keySchedule needs no feature, because earlier releases never read it.
const keySchedule = "backup/schedule"

// ScheduleStart returns since when the cluster has had a schedule of snapshots. The first call records now,
// and so does one after the clock was set back beyond the recorded time.
func (x Snapshots) ScheduleStart(ctx context.Context, now meta.Micros) (meta.Micros, error) {
	start, _, err := getRow[meta.Micros](ctx, x.c, keySchedule)
	if err != nil || start != 0 && start <= now {
		return start, err
	}
	return now, x.c.write(ctx, putRow(keySchedule, now))
}
