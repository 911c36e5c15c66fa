module tidemark/tests/compat/amqp/clients/go-amqp

go 1.27

require github.com/Azure/go-amqp v1.7.0
