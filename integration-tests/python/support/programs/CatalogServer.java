// An Iceberg REST catalog on a loopback port, without authentication. `java_catalog.py` starts it.
//
// Iceberg's CatalogHandlers validate and apply every request. This file only routes requests and chooses status codes.

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.File;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Executors;
import org.apache.iceberg.Files;
import org.apache.iceberg.catalog.Namespace;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.exceptions.*;
import org.apache.iceberg.inmemory.InMemoryCatalog;
import org.apache.iceberg.io.FileIO;
import org.apache.iceberg.io.InputFile;
import org.apache.iceberg.io.OutputFile;
import org.apache.iceberg.io.PositionOutputStream;
import org.apache.iceberg.io.SeekableInputStream;
import org.apache.iceberg.rest.CatalogHandlers;
import org.apache.iceberg.rest.RESTSerializers;
import org.apache.iceberg.rest.RESTUtil;
import org.apache.iceberg.rest.requests.*;
import org.apache.iceberg.rest.responses.ConfigResponse;
import org.apache.iceberg.rest.responses.ErrorResponse;
import org.apache.iceberg.shaded.com.fasterxml.jackson.annotation.JsonAutoDetect;
import org.apache.iceberg.shaded.com.fasterxml.jackson.annotation.PropertyAccessor;
import org.apache.iceberg.shaded.com.fasterxml.jackson.core.JacksonException;
import org.apache.iceberg.shaded.com.fasterxml.jackson.databind.DeserializationFeature;
import org.apache.iceberg.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.iceberg.shaded.com.fasterxml.jackson.databind.PropertyNamingStrategies;

public class CatalogServer {
  static final InMemoryCatalog CATALOG = new InMemoryCatalog();
  static final ObjectMapper JSON = new ObjectMapper();

  /** Takes the warehouse's URL, prints the port, and runs until its standard input is closed. */
  public static void main(String[] arguments) throws Exception {
    JSON.setVisibility(PropertyAccessor.FIELD, JsonAutoDetect.Visibility.ANY);
    JSON.configure(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES, false);
    JSON.setPropertyNamingStrategy(new PropertyNamingStrategies.KebabCaseStrategy());
    RESTSerializers.registerAll(JSON);

    CATALOG.initialize("java", Map.of("warehouse", arguments[0]));
    // InMemoryCatalog has no option for its FileIO.
    var io = InMemoryCatalog.class.getDeclaredField("io");
    io.setAccessible(true);
    io.set(CATALOG, new LocalFileIO());

    var server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/v1/", CatalogServer::handle);
    server.setExecutor(Executors.newCachedThreadPool());
    server.start();
    System.out.println(server.getAddress().getPort());
    System.in.transferTo(OutputStream.nullOutputStream());
    System.exit(0);
  }

  static void handle(HttpExchange exchange) throws IOException {
    int status;
    Object response;
    try {
      response = route(exchange);
      status = response == null ? 204 : 200;
    } catch (Exception error) {
      status = statusOf(error);
      System.err.println(exchange.getRequestMethod() + " " + exchange.getRequestURI() + ": " + status + " " + error);
      response =
          ErrorResponse.builder()
              .responseCode(status)
              .withType(error.getClass().getSimpleName())
              .withMessage(String.valueOf(error.getMessage()))
              .build();
    }
    try (exchange) {
      if (response == null || exchange.getRequestMethod().equals("HEAD")) {
        exchange.sendResponseHeaders(status, -1);
      } else {
        byte[] body = JSON.writeValueAsBytes(response);
        exchange.getResponseHeaders().set("Content-Type", "application/json");
        exchange.sendResponseHeaders(status, body.length);
        exchange.getResponseBody().write(body);
      }
    }
  }

  static int statusOf(Exception error) {
    if (error instanceof NoSuchTableException
        || error instanceof NoSuchNamespaceException
        || error instanceof NotFoundException) {
      return 404;
    }
    if (error instanceof CommitFailedException
        || error instanceof AlreadyExistsException
        || error instanceof NamespaceNotEmptyException) {
      return 409;
    }
    if (error instanceof IllegalArgumentException
        || error instanceof ValidationException
        || error instanceof JacksonException) {
      return 400;
    }
    return 500;
  }

  /** Returns the response's body, or null if it has none. */
  static Object route(HttpExchange exchange) throws IOException {
    String[] path = exchange.getRequestURI().getRawPath().substring("/v1/".length()).split("/");
    Namespace namespace = null;
    TableIdentifier table = null;
    if (path[0].equals("namespaces") && path.length > 1) {
      namespace = RESTUtil.decodeNamespace(path[1]);
      path[1] = "*";
      if (path.length > 3) {
        table = TableIdentifier.of(namespace, RESTUtil.decodeString(path[3]));
        path[3] = "*";
      }
    }
    String route = exchange.getRequestMethod() + " " + String.join("/", path);
    switch (route) {
      case "GET config":
        return ConfigResponse.builder().build();
      case "GET namespaces":
        String parent = query(exchange).getOrDefault("parent", "");
        return CatalogHandlers.listNamespaces(
            CATALOG, parent.isEmpty() ? Namespace.empty() : RESTUtil.decodeNamespace(parent));
      case "POST namespaces":
        return CatalogHandlers.createNamespace(CATALOG, body(exchange, CreateNamespaceRequest.class));
      case "GET namespaces/*":
        return CatalogHandlers.loadNamespace(CATALOG, namespace);
      case "HEAD namespaces/*":
        CatalogHandlers.namespaceExists(CATALOG, namespace);
        return null;
      case "DELETE namespaces/*":
        CatalogHandlers.dropNamespace(CATALOG, namespace);
        return null;
      case "POST namespaces/*/properties":
        return CatalogHandlers.updateNamespaceProperties(
            CATALOG, namespace, body(exchange, UpdateNamespacePropertiesRequest.class));
      case "POST namespaces/*/register":
        return CatalogHandlers.registerTable(CATALOG, namespace, body(exchange, RegisterTableRequest.class));
      case "GET namespaces/*/tables":
        return CatalogHandlers.listTables(CATALOG, namespace);
      case "POST namespaces/*/tables":
        var create = body(exchange, CreateTableRequest.class);
        return create.stageCreate()
            ? CatalogHandlers.stageTableCreate(CATALOG, namespace, create)
            : CatalogHandlers.createTable(CATALOG, namespace, create);
      case "GET namespaces/*/tables/*":
        return CatalogHandlers.loadTable(CATALOG, table);
      case "HEAD namespaces/*/tables/*":
        CatalogHandlers.tableExists(CATALOG, table);
        return null;
      case "POST namespaces/*/tables/*":
        return CatalogHandlers.updateTable(CATALOG, table, body(exchange, UpdateTableRequest.class));
      case "DELETE namespaces/*/tables/*":
        if (Boolean.parseBoolean(query(exchange).get("purgeRequested"))) {
          CatalogHandlers.purgeTable(CATALOG, table);
        } else {
          CatalogHandlers.dropTable(CATALOG, table);
        }
        return null;
      case "POST tables/rename":
        CatalogHandlers.renameTable(CATALOG, body(exchange, RenameTableRequest.class));
        return null;
      default:
        throw new IllegalArgumentException("no route for " + route);
    }
  }

  static <T> T body(HttpExchange exchange, Class<T> type) throws IOException {
    return JSON.readValue(exchange.getRequestBody(), type);
  }

  /** The values are still percent-encoded. */
  static Map<String, String> query(HttpExchange exchange) {
    var parameters = new HashMap<String, String>();
    String query = exchange.getRequestURI().getRawQuery();
    for (String pair : query == null ? new String[0] : query.split("&")) {
      String[] parts = pair.split("=", 2);
      parameters.put(parts[0], parts.length == 2 ? parts[1] : "");
    }
    return parameters;
  }

  /** Files whose locations keep their `file://`, which Iceberg's own local files drop. */
  static class LocalFileIO implements FileIO {
    static File file(String location) {
      return new File(location.replaceFirst("^file:", ""));
    }

    public InputFile newInputFile(String location) {
      InputFile input = Files.localInput(file(location));
      return new InputFile() {
        public long getLength() {
          return input.getLength();
        }

        public SeekableInputStream newStream() {
          return input.newStream();
        }

        public String location() {
          return location;
        }

        public boolean exists() {
          return input.exists();
        }
      };
    }

    public OutputFile newOutputFile(String location) {
      OutputFile output = Files.localOutput(file(location));
      return new OutputFile() {
        public PositionOutputStream create() {
          return output.create();
        }

        public PositionOutputStream createOrOverwrite() {
          return output.createOrOverwrite();
        }

        public String location() {
          return location;
        }

        public InputFile toInputFile() {
          return newInputFile(location);
        }
      };
    }

    public void deleteFile(String location) {
      file(location).delete();
    }
  }
}
