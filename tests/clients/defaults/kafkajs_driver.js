// The driver (see drivers.py) of KafkaJS.
"use strict";

const { createInterface } = require("node:readline");
const { Kafka, logLevel } = require("kafkajs");

// The default logger writes to standard output, which has the events.
const logging = {
  logLevel: process.env.CLIENT_DEBUG ? logLevel.DEBUG : logLevel.INFO,
  logCreator: () => (entry) => console.error(JSON.stringify(entry.log)),
};

class Application {
  resumed = Promise.withResolvers();

  constructor({ id, bootstrap }) {
    this.id = id;
    this.kafka = new Kafka({ brokers: bootstrap.split(","), ...logging });
  }

  report(event, text = "") {
    console.log(JSON.stringify({ id: this.id, event, text }));
  }

  async consume({ topic, group, busy_with: busyWith }) {
    this.consumer = this.kafka.consumer({ groupId: group });
    this.consumer.on(this.consumer.events.CRASH, ({ payload }) =>
      this.report("error", `${payload.error}; ${payload.restart ? "restarts" : "has ended"}`),
    );
    await this.consumer.connect();
    await this.consumer.subscribe({ topics: [topic] });
    await this.consumer.run({
      eachMessage: async ({ message }) => {
        this.report("record", message.value.toString());
        if (message.value.toString() === busyWith) await this.resumed.promise;
      },
    });
  }

  async resume() {
    this.resumed.resolve();
  }

  async close() {
    this.resumed.resolve();
    await this.consumer.disconnect();
    this.report("closed");
  }

  async produce({ topic, value }) {
    if (!this.producer) {
      this.producer = this.kafka.producer();
      await this.producer.connect();
    }
    await this.producer.send({ topic, messages: [{ value }] });
    this.report("acknowledged", value);
  }
}

const applications = new Map();
createInterface({ input: process.stdin })
  .on("line", (line) => {
    const command = JSON.parse(line);
    const application = applications.getOrInsertComputed(command.id, () => new Application(command));
    application[command.do](command).catch((error) => application.report("error", String(error)));
  })
  .on("close", () => process.exit());
