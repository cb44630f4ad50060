// Command lag runs the Kafka metrics receiver of the OpenTelemetry Collector, and prints the first lags that it reports.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/open-telemetry/opentelemetry-collector-contrib/receiver/kafkametricsreceiver"
	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/consumer/consumertest"
	"go.opentelemetry.io/collector/receiver/receivertest"
)

func main() {
	ctx, factory, sink := context.Background(), kafkametricsreceiver.NewFactory(), new(consumertest.MetricsSink)
	config := factory.CreateDefaultConfig().(*kafkametricsreceiver.Config)
	config.Brokers, config.Scrapers = os.Args[1:], []string{"brokers", "topics", "consumers"}
	receiver, err := factory.CreateMetrics(ctx, receivertest.NewNopSettings(factory.Type()), config, sink)
	if err == nil {
		err = receiver.Start(ctx, componenttest.NewNopHost())
	}
	if err != nil {
		log.Fatal(err)
	}
	for len(sink.AllMetrics()) == 0 {
		time.Sleep(100 * time.Millisecond)
	}
	for _, resource := range sink.AllMetrics()[0].ResourceMetrics().All() {
		for _, metric := range resource.ScopeMetrics().At(0).Metrics().All() {
			if metric.Name() != "kafka.consumer_group.lag" {
				continue
			}
			for _, point := range metric.Gauge().DataPoints().All() {
				fmt.Println(point.Attributes().AsRaw(), point.IntValue())
			}
		}
	}
}
