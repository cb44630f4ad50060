package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/varve-io/varve/loadtest/cluster"
)

// The roles of the broker that suffers a partial fault.
const roleCatalogLeader, roleController, rolePlain = "catalog-leader", "controller", "plain"

const demotedMetric, demotionsMetric = "varve_broker_demoted", "varve_broker_demotions_total"

// findVictim returns the broker that has the chosen role.
func (s *Stage) findVictim(ctx context.Context) (victim int, err error) {
	err = eventually(ctx, cluster.Patience, func(ctx context.Context) error {
		leader, err := s.catalogLeader(ctx)
		if err != nil {
			return err
		}
		status, err := s.load.admin.ClusterStatus(ctx)
		if err != nil {
			return err
		}
		if status.GetController() == "" {
			return errors.New("the cluster has no controller")
		}
		for i := range s.Brokers {
			controls := cluster.Name(i) == status.GetController()
			roles := map[string]bool{roleCatalogLeader: i == leader, roleController: controls, rolePlain: i != leader && !controls}
			if roles[s.victim] {
				victim = i
				fmt.Printf("  the victim is %s; %s leads the catalog, and %s is the controller\n", cluster.Name(i), cluster.Name(leader), status.GetController())
				return nil
			}
		}
		return fmt.Errorf("no broker has the role %q", s.victim)
	})
	return victim, err
}

// catalogLeader returns the one broker that says that it leads the catalog.
func (s *Stage) catalogLeader(ctx context.Context) (int, error) {
	var leaders []int
	for i := range s.Brokers {
		leads, err := s.metric(ctx, i, "varve_catalog_is_leader")
		if err != nil {
			return 0, err
		}
		if leads > 0 {
			leaders = append(leaders, i)
		}
	}
	if len(leaders) != 1 {
		return 0, fmt.Errorf("%d brokers lead the catalog, want 1", len(leaders))
	}
	return leaders[0], nil
}

func (s *Stage) address(broker int) string { return s.Brokers[broker].Options.Address }

func (s *Stage) wantZero(ctx context.Context, broker int, name string) error {
	value, err := s.metric(ctx, broker, name)
	if err != nil {
		return err
	}
	if value != 0 {
		return fmt.Errorf("%s of %s = %v, want 0", name, cluster.Name(broker), value)
	}
	return nil
}

// metric returns the sum of a metric's series on one broker. A missing metric is an error.
func (s *Stage) metric(ctx context.Context, broker int, name string) (sum float64, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.address(broker)+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, fmt.Errorf("metrics of %s: %w", cluster.Name(broker), err)
	}
	defer func() { _ = response.Body.Close() }()
	found := false
	lines := bufio.NewScanner(response.Body)
	for lines.Scan() {
		line := lines.Text()
		if !strings.HasPrefix(line, name+" ") && !strings.HasPrefix(line, name+"{") {
			continue
		}
		value, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
		if err != nil {
			return 0, err
		}
		sum += value
		found = true
	}
	if !found {
		return 0, errors.Join(fmt.Errorf("%s has no metric %s", cluster.Name(broker), name), lines.Err())
	}
	return sum, lines.Err()
}
