import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Properties;
import java.util.UUID;

/** Runs Debezium's engine, and writes JSON lines to a directory per table. Arguments: a properties file and the root directory. */
public class DebeziumFiles {
    public static void main(String[] arguments) throws IOException {
        var properties = new Properties();
        properties.load(Files.newBufferedReader(Path.of(arguments[0])));
        DebeziumEngine.create(Json.class)
                .using(properties)
                .using((success, message, error) -> {
                    new Exception(message, error).printStackTrace();
                    System.exit(1);
                })
                .notifying((events, committer) -> {
                    var tables = new HashMap<String, List<String>>();
                    for (var event : events) {
                        var topic = event.destination();
                        var table = topic.substring(topic.lastIndexOf('.') + 1);
                        tables.computeIfAbsent(table, name -> new ArrayList<>()).add(String.valueOf(event.value()));
                    }
                    tables.forEach((table, lines) -> write(Path.of(arguments[1], table), lines));
                    for (var event : events) {
                        committer.markProcessed(event);
                    }
                    committer.markBatchFinished();
                })
                .build()
                .run();
    }

    /** The names are random, so only the events themselves define an order. */
    private static void write(Path directory, List<String> lines) {
        try {
            Files.createDirectories(directory);
            Files.move(Files.write(directory.resolve(".batch"), lines), directory.resolve(UUID.randomUUID() + ".json"));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
