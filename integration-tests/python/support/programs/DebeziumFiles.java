import io.confluent.connect.avro.AvroConverter;
import io.confluent.connect.avro.AvroData;
import io.confluent.kafka.schemaregistry.client.MockSchemaRegistryClient;
import io.debezium.embedded.Connect;
import io.debezium.engine.DebeziumEngine;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.UUID;
import org.apache.avro.Schema;
import org.apache.avro.SchemaBuilder;
import org.apache.avro.file.DataFileWriter;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericRecord;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.RawLocalFileSystem;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.parquet.avro.AvroParquetWriter;
import org.apache.parquet.avro.AvroWriteSupport;
import org.apache.parquet.hadoop.metadata.CompressionCodecName;
import org.apache.parquet.hadoop.util.HadoopOutputFile;

/**
 * Runs Debezium's engine, and writes each event to ROOT/FORMAT/TABLE/ in every format. Arguments: a properties file and ROOT.
 *
 * <p>The converters and file writers are the libraries that Kafka Connect's S3 sinks call. The sinks themselves do not run.
 */
public class DebeziumFiles {
    private final Path root;
    private final JsonConverter jsonConverter = new JsonConverter();
    private final AvroConverter avroConverter = new AvroConverter(new MockSchemaRegistryClient());
    private final AvroData sinkAvroData = new AvroData(1000);

    /** The events of one file, which has one schema. A tombstone is null. */
    private record Batch(Schema schema, List<GenericRecord> events) {}

    private interface FileWriter {
        void write(Path file) throws IOException;
    }

    public static void main(String[] arguments) throws IOException {
        var properties = new Properties();
        properties.load(Files.newBufferedReader(Path.of(arguments[0])));
        var files = new DebeziumFiles(Path.of(arguments[1]), properties);
        DebeziumEngine.create(Connect.class)
                .using(properties)
                .using((success, message, error) -> {
                    new Exception(message, error).printStackTrace();
                    System.exit(1);
                })
                .notifying((events, committer) -> {
                    var tables = new LinkedHashMap<String, List<SourceRecord>>();
                    for (var event : events) {
                        var topic = event.value().topic();
                        var table = topic.substring(topic.lastIndexOf('.') + 1);
                        tables.computeIfAbsent(table, name -> new ArrayList<>()).add(event.value());
                    }
                    tables.forEach(files::writeAllFormats);
                    for (var event : events) {
                        committer.markProcessed(event);
                    }
                    committer.markBatchFinished();
                })
                .build()
                .run();
    }

    private DebeziumFiles(Path root, Properties properties) {
        this.root = root;
        var prefix = "value.converter.";
        var settings = new HashMap<String, Object>();
        for (var name : properties.stringPropertyNames()) {
            if (name.startsWith(prefix)) {
                settings.put(name.substring(prefix.length()), properties.get(name));
            }
        }
        jsonConverter.configure(settings, false);
        // The URL is required, although the registry is an object in this process.
        avroConverter.configure(Map.of("schema.registry.url", "mock://", "scrub.invalid.names", true), false);
    }

    /** JSON comes last, so an event that a test finds there is in the other formats too. */
    private void writeAllFormats(String table, List<SourceRecord> records) {
        for (var batch : convertToAvro(records)) {
            var events = new Batch(batch.schema(), batch.events().stream().filter(Objects::nonNull).toList());
            publish("avro", table, ".avro", file -> writeAvro(file, events));
            publish("parquet", table, ".snappy.parquet", file -> writeParquet(file, events));
            publish("wrapped_avro", table, ".avro", file -> writeAvro(file, wrap(batch, "avro")));
            publish("wrapped_parquet", table, ".parquet", file -> writeParquet(file, wrap(events, "parquet")));
        }
        var lines = records.stream().map(this::convertToJson).toList();
        publish("json", table, ".json", file -> Files.write(file, lines));
    }

    private String convertToJson(SourceRecord record) {
        var message = jsonConverter.fromConnectData(record.topic(), record.valueSchema(), record.value());
        return message == null ? "null" : new String(message, StandardCharsets.UTF_8);
    }

    /** Converts three times, as on the way into a topic, out of it, and into a file. */
    private List<Batch> convertToAvro(List<SourceRecord> records) {
        var batches = new ArrayList<Batch>();
        Batch batch = null;
        for (var record : records) {
            if (record.value() == null) {
                // A tombstone has no schema, so it cannot start a file.
                if (batch != null) {
                    batch.events().add(null);
                }
                continue;
            }
            var message = avroConverter.fromConnectData(record.topic(), record.valueSchema(), record.value());
            var received = avroConverter.toConnectData(record.topic(), message);
            var event = (GenericRecord) sinkAvroData.fromConnectData(received.schema(), received.value());
            if (batch == null || !batch.schema().equals(event.getSchema())) {
                batch = new Batch(event.getSchema(), new ArrayList<>());
                batches.add(batch);
            }
            batch.events().add(event);
        }
        return batches;
    }

    /** The record of Aiven's sinks. They fail at a tombstone, whereas here it makes the field nullable. */
    private static Batch wrap(Batch batch, String fileType) {
        var hasTombstones = batch.events().stream().anyMatch(Objects::isNull);
        var value = hasTombstones ? Schema.createUnion(Schema.create(Schema.Type.NULL), batch.schema()) : batch.schema();
        var schema = SchemaBuilder.record("io.aiven." + fileType + ".output.schema.connector_records")
                .fields()
                .name("value").type(value).noDefault()
                .endRecord();
        var wrappers = new ArrayList<GenericRecord>();
        for (var event : batch.events()) {
            var wrapper = new GenericData.Record(schema);
            wrapper.put("value", event);
            wrappers.add(wrapper);
        }
        return new Batch(schema, wrappers);
    }

    private static void writeAvro(Path file, Batch batch) throws IOException {
        try (var writer = new DataFileWriter<GenericRecord>(new GenericDatumWriter<>())) {
            writer.create(batch.schema(), file.toFile());
            for (var event : batch.events()) {
                writer.append(event);
            }
        }
    }

    private static void writeParquet(Path file, Batch batch) throws IOException {
        var configuration = new Configuration(false);
        // Hadoop's default adds a checksum file.
        configuration.set("fs.file.impl", RawLocalFileSystem.class.getName());
        // The old structure has no null elements, which Debezium's arrays allow.
        configuration.setBoolean(AvroWriteSupport.WRITE_OLD_LIST_STRUCTURE, false);
        var output = HadoopOutputFile.fromPath(new org.apache.hadoop.fs.Path(file.toUri()), configuration);
        try (var writer = AvroParquetWriter.<GenericRecord>builder(output)
                .withSchema(batch.schema())
                .withConf(configuration)
                .withCompressionCodec(CompressionCodecName.SNAPPY)
                .build()) {
            for (var event : batch.events()) {
                writer.write(event);
            }
        }
    }

    /** The file appears atomically. Its name is random, so only the events themselves define an order. */
    private void publish(String format, String table, String extension, FileWriter writer) {
        try {
            var name = UUID.randomUUID() + extension;
            var unfinished = root.resolve(name);
            writer.write(unfinished);
            Files.move(unfinished, Files.createDirectories(root.resolve(format).resolve(table)).resolve(name));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
