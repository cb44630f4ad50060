package model

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// attemptLimit is longer than any outage, so that an attempt is rarely given up while it may still be applied.
const attemptLimit = 35 * time.Second

// accepted stands for the absence of a refusal.
const accepted = v1.Reason_REASON_UNSPECIFIED

// retry offers an attempt to one broker after another until it returns nil. Like a load balancer,
// it leaves out the broker that a fault has hit, unless that may still lead: Kafka's requests must reach the leader.
func (r *run) retry(what string, attempt func(context.Context, broker) error) {
	r.uncertain, r.attempts = false, 0
	brokers := r.target.brokers()
	for began := time.Now(); ; r.entry++ {
		i := r.entry % len(brokers)
		if r.fault != nil && r.fault.broker == i && !r.fault.mayLead {
			continue
		}
		r.attempts++
		ctx, cancel := context.WithTimeout(context.Background(), min(attemptLimit, r.timeout+time.Since(began)))
		err := attempt(ctx, brokers[i])
		cancel()
		if err == nil {
			r.called[what] = true
			return
		}
		if time.Since(began) > patience {
			fail(what+" still fails after %v: %v", patience, err)
		}
		time.Sleep(min(time.Second, 5*time.Millisecond+time.Since(began)/8))
	}
}

// procedures maps the name of each request message to the path of its RPC.
func procedures() map[string]string {
	paths := map[string]string{}
	protoregistry.GlobalFiles.RangeFilesByPackage("varve.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				method := service.Methods().Get(j)
				paths[string(method.Input().Name())] = "/" + string(service.FullName()) + "/" + string(method.Name())
			}
		}
		return true
	})
	return paths
}

// attempt makes the RPC that takes a request, once.
func attempt[R, Q any](ctx context.Context, r *run, b broker, request *Q) (*R, error) {
	name, transport := reflect.TypeFor[Q]().Name(), b.HTTP2
	if r.token != "" {
		transport = nodetest.NewClient(r.target.dial, b.address, r.token).HTTP1
		defer transport.CloseIdleConnections()
	}
	client := connect.NewClient[Q, R](transport, b.URL+r.procedures[name], connect.WithAcceptCompression("gzip", nil, nil))
	answer, err := client.CallUnary(ctx, connect.NewRequest(request))
	if nodetest.Detail(err).GetReason() == v1.Reason_REASON_INTERNAL {
		fail(name+" {%v} meets a defect: %v", request, err)
	}
	if err != nil {
		return nil, err
	}
	return answer.Msg, nil
}

// try makes the RPC that takes a request, until it succeeds or is refused for one of the given reasons.
func try[R, Q any](r *run, request *Q, refusals ...v1.Reason) (response *R, reason v1.Reason) {
	name := reflect.TypeFor[Q]().Name()
	r.retry("v1."+name, func(ctx context.Context, b broker) error {
		answer, err := attempt[R](ctx, r, b, request)
		detail := nodetest.Detail(err)
		switch {
		case err == nil:
			response = answer
		case detail != nil && slices.Contains(refusals, detail.GetReason()):
			reason, err = detail.GetReason(), nil
		case detail.GetReason() == v1.Reason_REASON_CONFIRMATION_REQUIRED && setConfirm(request): // The model means what it asks for.
		case detail.GetApplied() != v1.Applied_APPLIED_NO:
			r.uncertain = true
		case !detail.GetRetryable() && detail.GetReason() != v1.Reason_REASON_CONFLICT:
			fail(name+" {%v} is refused with %v: %v", request, detail.GetReason(), err)
		}
		return err
	})
	return response, reason
}

// setConfirm sets the field confirm of a request. It reports false if there is none, or if it was set already.
func setConfirm(request any) bool {
	field := reflect.ValueOf(request).Elem().FieldByName("Confirm")
	if !field.IsValid() || field.Bool() {
		return false
	}
	field.SetBool(true)
	return true
}

// call is try for a request that must succeed.
func call[R, Q any](r *run, request *Q) *R {
	response, _ := try[R](r, request)
	return response
}

// expect is try for a request that must be accepted, or must be refused for one reason.
func expect[R, Q any](r *run, request *Q, want v1.Reason) *R {
	response, got := try[R](r, request, want)
	if got != want {
		fail("%T {%v} succeeds, want %v", request, request, want)
	}
	return response
}

// eventually repeats a request until it is refused for a reason.
func eventually[R, Q any](r *run, limit time.Duration, request *Q, want v1.Reason) {
	within(limit, func() {
		if _, got := try[R](r, request, want); got != want {
			notYet("%T {%v} still succeeds, want %v", request, request, want)
		}
	})
}

// once is call for a request whose repetition is refused for one of the given reasons.
func once[R, Q any](r *run, request *Q, repeated ...v1.Reason) {
	if _, reason := try[R](r, request, repeated...); reason != accepted && !r.uncertain {
		fail("%T {%v} is refused with %v", request, request, reason)
	}
}

// ask sends a Kafka request until the error code that code finds in the response is 0 or one of the refusals.
func ask[R kmsg.Response](r *run, request kmsg.Request, code func(R) int16, refusals ...int16) (R, int16) {
	var response R
	var got int16
	name := strings.TrimPrefix(fmt.Sprintf("%T", request), "*")
	r.retry(name, func(ctx context.Context, b broker) error {
		conn, err := r.target.dial(ctx, "tcp", b.kafka)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		answer, err := (&nodetest.KafkaConn{Conn: conn}).Do(request)
		if err != nil {
			r.uncertain = true
			return err
		}
		response = answer.(R)
		got = code(response)
		if got == 0 || slices.Contains(refusals, got) {
			return nil
		}
		switch got {
		case kafka.CodeRequestTimedOut:
			r.uncertain = true
		case kafka.CodeNotLeaderOrFollower, kafka.CodeLeaderNotAvailable, kafka.CodeNotEnoughReplicas,
			kafka.CodeUnknownTopicOrPartition, kafka.CodeKafkaStorageError,
			kafka.CodeOffsetNotAvailable, kafka.CodeNotCoordinator, kafka.CodeCoordinatorNotAvailable, kafka.CodeCoordinatorLoadInProgress:
		default:
			text, _ := json.Marshal(response) // Unlike %v, it shows the error's message and not its address.
			fail(name+" is refused: %s", text)
		}
		return fmt.Errorf("%+v", response)
	})
	return response, got
}

// web sends a request to /v1/stream/ until it is answered with one of the statuses.
func (r *run) web(method, path string, h http.Header, body string, statuses ...int) (response *http.Response, content []byte) {
	r.retry(method, func(ctx context.Context, b broker) (err error) {
		response, content, err = b.Do(ctx, method, "/v1/stream/"+path, h, []byte(body))
		if err != nil {
			r.uncertain = true
			return err
		}
		switch status := response.StatusCode; {
		case slices.Contains(statuses, status):
			return nil
		case status == http.StatusGatewayTimeout:
			r.uncertain = true
		case status == http.StatusTooManyRequests && r.fault != nil: // The broker cannot measure a namespace for its quota.
		case status != http.StatusServiceUnavailable:
			fail(method+" %s has status %d, want one of %v: %s", path, status, statuses, bytes.TrimSpace(content))
		}
		return fmt.Errorf("%s: %s: %s", path, response.Status, content)
	})
	return response, content
}
