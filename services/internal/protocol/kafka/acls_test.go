package kafka_test

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestACLsAndOperationsShowWhatTokensAllow(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		w.createTopic("orders", 1)
		c, root := w.dial(w.Nodes[0]), w.dial(w.Nodes[0])
		c.login(w.token("append:default/ord*", "append:shop", "append:default/other"))
		root.login(w.root.Principal.Token())
		for caller, want := range map[*client]string{c: "PREFIXED ord;", root: "LITERAL *;PREFIXED ord;"} {
			r := do[*kmsg.DescribeACLsResponse](caller, &kmsg.DescribeACLsRequest{
				Version: 3, ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: new("orders"), ResourcePatternType: kmsg.ACLResourcePatternTypeMatch,
				Operation: kmsg.ACLOperationWrite, PermissionType: kmsg.ACLPermissionTypeAny,
			})
			got := ""
			for _, resource := range r.Resources {
				got += fmt.Sprintf("%s %s;", resource.ResourcePatternType, resource.ResourceName)
			}
			if r.ErrorCode != 0 || got != want {
				t.Errorf("ACLs = %q with code %d, want %q", got, r.ErrorCode, want)
			}
		}
		request := metadataOf("orders")
		request.IncludeTopicAuthorizedOperations = true
		const want = 1<<kmsg.ACLOperationWrite | 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs
		if got := do[*kmsg.MetadataResponse](c, request).Topics[0].AuthorizedOperations; got != want {
			t.Errorf("authorized operations = %b, want %b", got, want)
		}
	})
}

func TestClientQuotasShowTheRatesOfTheNamespace(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.Any().CallJSON("QuotaService/SetQuota", `{"namespace": "default", "quota": {"bytesInPerSecond": 2000000}}`)
		r := do[*kmsg.DescribeClientQuotasResponse](w.dial(w.Any()), &kmsg.DescribeClientQuotasRequest{Version: 1})
		want := []kmsg.DescribeClientQuotasResponseEntryValue{{Key: "producer_byte_rate", Value: 2e6}}
		if len(r.Entries) != 1 || !reflect.DeepEqual(r.Entries[0].Values, want) {
			t.Errorf("quotas = %+v, want one entry with %+v", r, want)
		}
	})
}
