// Drives kafkajs. driver_test.go describes the requests and responses.
const fs = require('node:fs')
const readline = require('node:readline')
const { Kafka, CompressionCodecs, CompressionTypes, ConfigResourceTypes } = require('kafkajs')
const lz4 = require('lz4js')
const zstd = require('@bokuweb/zstd-wasm')

// kafkajs has only gzip built in.
const codecOf = library => () => ({
  compress: async encoder => Buffer.from(library.compress(encoder.buffer)),
  decompress: async buffer => Buffer.from(library.decompress(buffer)),
})
CompressionCodecs[CompressionTypes.Snappy] = require('kafkajs-snappy')
CompressionCodecs[CompressionTypes.LZ4] = codecOf(lz4)
CompressionCodecs[CompressionTypes.ZSTD] = codecOf(zstd)
const codecs = ['none', 'gzip', 'snappy', 'lz4', 'zstd']

// Standard output carries the responses, so the client logs to standard error.
console.log = console.info = console.error

const members = new Map()
const text = data => (data === null ? null : data.toString())

function connect(login) {
  // The default of one second is too short for a busy machine.
  const config = { brokers: [process.argv[2]], connectionTimeout: 30000 }
  if (login) {
    config.ssl = { ca: [fs.readFileSync(login.ca)] }
    config.sasl =
      login.mechanism === 'PLAIN'
        ? { mechanism: 'plain', username: 'any', password: login.token }
        : { mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: login.token }) }
  }
  return new Kafka(config)
}

async function using(client, work) {
  await client.connect()
  try {
    return await work(client)
  } finally {
    await client.disconnect()
  }
}

async function produce(producer, { topic, codec, records }) {
  const messages = records.map(({ partition, key, value, time, headers }) => ({
    partition,
    key,
    value,
    timestamp: time,
    headers: Object.fromEntries(headers),
  }))
  const acks = await producer.send({ topic, compression: codecs.indexOf(codec), messages })
  const next = Object.fromEntries(acks.map(a => [a.partition, Number(a.baseOffset)]))
  return { offsets: records.map(r => next[r.partition]++) }
}

async function join({ member, group, topic, login }) {
  const consumer = connect(login).consumer({ groupId: group })
  const state = { assigned: [], records: [], error: '' }
  members.set(member, { consumer, state })
  consumer.on(consumer.events.GROUP_JOIN, e => (state.assigned = e.payload.memberAssignment[topic] ?? []))
  consumer.on(consumer.events.CRASH, e => (state.error = String(e.payload.error)))
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ partition, message }) => {
      state.records.push({
        partition,
        offset: Number(message.offset),
        time: Number(message.timestamp),
        key: text(message.key),
        value: text(message.value),
        headers: Object.entries(message.headers).map(([k, v]) => [k, text(v)]),
      })
    },
  })
}

async function administer(admin, r) {
  const { topic, count, partition } = r
  const configEntries = [{ name: 'retention.ms', value: r.retention }]
  const resource = { type: ConfigResourceTypes.TOPIC, name: topic }
  switch (r.op) {
    case 'seek': {
      const found = await admin.fetchTopicOffsetsByTimestamp(topic, r.time)
      return { offsets: [Number(found.find(p => p.partition === partition).offset)] }
    }
    case 'create': {
      const created = await admin.createTopics({ topics: [{ topic, numPartitions: count, configEntries }] })
      return created ? {} : { error: 'the topic exists' }
    }
    case 'describe': {
      const { topics } = await admin.fetchTopicMetadata({ topics: [topic] })
      const { resources } = await admin.describeConfigs({ resources: [resource] })
      const retention = resources[0].configEntries.find(e => e.configName === 'retention.ms').configValue
      return { count: topics[0].partitions.length, retention }
    }
    case 'topics':
      return { names: await admin.listTopics() }
    case 'groups':
      return { names: (await admin.listGroups()).groups.map(g => g.groupId) }
    case 'positions': {
      const [{ partitions }] = await admin.fetchOffsets({ groupId: r.group, topics: [topic] })
      return { offsets: partitions.sort((a, b) => a.partition - b.partition).map(p => Number(p.offset)) }
    }
    case 'configure':
      await admin.alterConfigs({ resources: [{ ...resource, configEntries }] })
      break
    case 'grow':
      await admin.createPartitions({ topicPartitions: [{ topic, count }] })
      break
    case 'trim':
      await admin.fetchTopicMetadata({ topics: [topic] }) // deleteTopicRecords does not load it.
      await admin.deleteTopicRecords({ topic, partitions: [{ partition, offset: String(r.offset) }] })
      break
    case 'delete':
      await admin.deleteTopics({ topics: [topic] })
      break
    case 'delete-group':
      await admin.deleteGroups([r.group])
      break
    default:
      throw new Error(`unknown operation ${r.op}`)
  }
}

async function handle(r) {
  switch (r.op) {
    case 'produce':
      return using(connect(r.login).producer(), producer => produce(producer, r))
    case 'join':
      return join(r)
    case 'state':
      return members.get(r.member).state
    case 'leave':
      return members.get(r.member).consumer.disconnect()
    default:
      return using(connect(r.login).admin(), admin => administer(admin, r))
  }
}

async function main() {
  await zstd.init()
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const response = await handle(JSON.parse(line)).catch(e => ({ error: e.stack }))
    process.stdout.write(JSON.stringify(response ?? {}) + '\n')
  }
  process.exit()
}

main()
