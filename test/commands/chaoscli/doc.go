// Package chaoscli runs holdfast chaos as a user does, and checks that it notices real damage.
package chaoscli

//test:slow rabbitmq4 rabbitmq4.2 rabbitmq3 kafka4
