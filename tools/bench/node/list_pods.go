// Lists the pods of the namespace "bench" with client-go's defaults, but without its rate limit.
//
// Usage: list_pods KUBECONFIG TIMES. Prints the number of pods and the seconds of each list.
// It builds in any Go module that requires k8s.io/client-go.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	config := must(clientcmd.BuildConfigFromFlags("", os.Args[1]))
	config.QPS = -1
	pods := must(corev1.NewForConfig(config)).Pods("bench")
	for range must(strconv.Atoi(os.Args[2])) {
		start := time.Now()
		list := must(pods.List(context.Background(), metav1.ListOptions{}))
		fmt.Println(len(list.Items), time.Since(start).Seconds())
	}
}
